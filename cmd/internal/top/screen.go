package top

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"
)

// Screen shows View on a terminal until ctx ends or the user presses q. It takes the whole screen and restores the
// previous content at the end.
func Screen(ctx context.Context, w *Watcher, in io.Reader, out io.Writer) error {
	m := &model{
		watcher: w, ctx: ctx, snapshot: w.Snapshot(),
		options: Options{Width: 80, Height: 24, Colour: true, ASCII: !showsUTF8(os.Getenv)},
	}
	// This process handles signals itself, and they end ctx.
	p := tea.NewProgram(m, tea.WithContext(ctx), tea.WithInput(in), tea.WithOutput(out), tea.WithoutSignalHandler())
	if _, err := p.Run(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("terminal: %w", err)
	}
	return nil
}

// showsUTF8 reports whether the terminal shows UTF-8, according to the locale. If no locale is set, it returns true.
func showsUTF8(getenv func(string) string) bool {
	for _, name := range []string{"LC_ALL", "LC_CTYPE", "LANG"} {
		if value := strings.ToLower(getenv(name)); value != "" {
			return strings.Contains(value, "utf-8") || strings.Contains(value, "utf8")
		}
	}
	return true
}

const (
	redrawInterval = 250 * time.Millisecond
	noticeDuration = 5 * time.Second // how long the result of a key stays visible
)

// pauser is the part of a Watcher that the model needs.
type pauser interface {
	Snapshot() *Snapshot
	SetPaused(ctx context.Context, paused bool) error
}

// model is the state of the screen, in the form that package tea requires.
type model struct {
	watcher              pauser
	ctx                  context.Context // here because package tea passes none to its callbacks
	snapshot             *Snapshot
	options              Options
	awaitingConfirmation bool // a question to the user is open
	wantsPause           bool // the question is whether to pause; false: whether to resume
	notice               string
	noticeShownAt        time.Time
}

type (
	redrawMsg struct{}
	// pausedMsg is the result of pausing or resuming.
	pausedMsg struct {
		paused bool
		err    error
	}
)

func redraw() tea.Cmd {
	return tea.Tick(redrawInterval, func(time.Time) tea.Msg { return redrawMsg{} })
}

// Init starts the redrawing.
func (m *model) Init() tea.Cmd { return redraw() }

// Update handles a message.
func (m *model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		m.options.Width, m.options.Height = msg.Width, msg.Height
	case redrawMsg:
		m.snapshot = m.watcher.Snapshot()
		return m, redraw()
	case pausedMsg:
		switch {
		case msg.err != nil:
			m.showNotice("Not done: " + msg.err.Error())
		case msg.paused:
			m.showNotice("Transfers are paused; running ones and repair continue.")
		default:
			m.showNotice("Transfers are resumed.")
		}
	case tea.KeyPressMsg:
		return m, m.handleKey(msg.String())
	}
	return m, nil
}

func (m *model) showNotice(text string) { m.notice, m.noticeShownAt = text, m.snapshot.Now }

// handleKey handles a key and returns the command to run.
func (m *model) handleKey(key string) tea.Cmd {
	if key == "ctrl+c" {
		return tea.Quit
	}
	if m.awaitingConfirmation {
		m.awaitingConfirmation = false
		if key == "y" || key == "Y" {
			m.showNotice("Asking the coordinators …")
			paused := m.wantsPause
			return func() tea.Msg { return pausedMsg{paused, m.watcher.SetPaused(m.ctx, paused)} }
		}
		m.showNotice("Nothing is changed.")
		return nil
	}
	switch key {
	case "q":
		return tea.Quit
	case "ctrl+z":
		return tea.Suspend
	case "h", "?":
		m.options.Help = !m.options.Help
	case "esc":
		m.options.Help = false
	case "p":
		r := m.snapshot.Rebalance.Value
		if r == nil {
			m.showNotice("Not known whether rebalancing is paused: no coordinator has told.")
			return nil
		}
		m.awaitingConfirmation, m.wantsPause = true, !r.Settings.Paused
	}
	return nil
}

// View returns the screen.
func (m *model) View() tea.View {
	o := m.options
	switch {
	case m.awaitingConfirmation && m.wantsPause:
		o.Prompt = "Pause transfers? Repair continues. y or n"
	case m.awaitingConfirmation:
		o.Prompt = "Resume rebalancing? y or n"
	case m.notice != "" && m.snapshot.Now.Sub(m.noticeShownAt) < noticeDuration:
		o.Prompt = m.notice
	}
	v := tea.NewView(View(m.snapshot, o))
	v.AltScreen = true
	v.WindowTitle = "kring top"
	return v
}
