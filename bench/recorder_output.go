package bench

// secondWriter passes the seconds of a Recorder to the outputs, in a goroutine of its own. A pager or a stopped
// terminal then delays only the output, and not the measurement. It needs no queue, because the Recorder keeps all
// seconds for the result.
type secondWriter struct {
	recorder *Recorder
	onSecond func(Second) // may be nil
	wakeUps  chan struct{}
	written  int // number of seconds that onSecond has had
}

func newSecondWriter(r *Recorder, onSecond func(Second)) *secondWriter {
	return &secondWriter{recorder: r, onSecond: onSecond, wakeUps: make(chan struct{}, 1)}
}

// wake announces a new second. It never blocks.
func (w *secondWriter) wake() {
	select {
	case w.wakeUps <- struct{}{}:
	default:
	}
}

// close makes run return once it has written all seconds.
func (w *secondWriter) close() { close(w.wakeUps) }

func (w *secondWriter) run() {
	for more := true; more; {
		_, more = <-w.wakeUps
		w.recorder.mu.Lock()
		seconds := w.recorder.seconds[w.written:] // the Recorder only appends
		w.recorder.mu.Unlock()
		w.written += len(seconds)
		for i := 0; i < len(seconds) && w.onSecond != nil; i++ {
			w.onSecond(seconds[i])
		}
		if log := w.recorder.histogramLog; log != nil {
			log.flush()
		}
	}
}
