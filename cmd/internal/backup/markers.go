package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// Markers are empty files. Their names say everything, so a listing is enough to see them, whichever user wrote them.
//
//	damaged-FILE                        a check has found FILE damaged
//	damaged-segment-FOLDER-NUMBER       the same for a segment
//	identity-RANDOM                     tells the coordinators which target a continuous backup writes to
//	restoring-MOMENT-SINCE-WHERE-RANGE  a restore needs the backup of MOMENT
//	successor-MOMENT-WHERE              a cluster was restored from this target, whose last backup was that of MOMENT
//	successor-MOMENT-WHERE-FOLDER-COUNT the same, and its continuous backup ended after COUNT segments of FOLDER
//	stream-FOLDER-PARENT-COUNT          the segments in FOLDER continue the first COUNT of PARENT
//
// Times are Unix milliseconds. WHERE is a hash of a cluster's ID, and RANGE one of a prefix.
const (
	damagedPrefix        = "damaged-"
	damagedSegmentPrefix = damagedPrefix + "segment-"
	identityPrefix       = "identity-"
	identityLetters      = 16
	pinLayout            = "restoring-%d-%d-%8s-%8s"
	successorPrefix      = "successor-"
	// pinLasts is how long a pin counts after the last start of its restore. Nothing else ends the pin of a lost cluster.
	pinLasts = 7 * 24 * time.Hour
)

func listed(sizes map[string]int64, name string) bool {
	_, ok := sizes[name]
	return ok
}

func shortHash(text string) string { return checksum([]byte(text))[:8] }

func knownDamage(sizes map[string]int64, name string) error {
	if listed(sizes, damagedPrefix+name) {
		return damaged(name, "an earlier check has marked it")
	}
	return nil
}

// secondLook repeats a check that has found damage. A file counts as damaged only if two reads agree on that, because the
// first may have been changed on its way.
func secondLook(check func() error) error {
	if err := check(); !errors.Is(err, ErrDamaged) {
		return err
	}
	return check()
}

// markDamage keeps later backups from building on the file that err names. It does nothing if err is no damage, or
// is about a segment or a temporary file.
func markDamage(ctx context.Context, t target.Target, o Common, err error) {
	var d *damage
	if !errors.As(err, &d) || strings.Contains(d.file, "/") {
		return
	}
	if err := t.Put(ctx, damagedPrefix+d.file, nil); err != nil {
		o.Say(fmt.Sprintf("the next backup needs --full, because it cannot learn that %s is damaged: %v", d.file, err))
	}
}

// pin keeps a backup from being pruned while a restore needs it. Unlike a note, it also works for another cluster.
type pin struct {
	moment, since int64
	cluster, keys string
}

func (p pin) name() string { return fmt.Sprintf(pinLayout, p.moment, p.since, p.cluster, p.keys) }

func (p pin) expired() bool { return time.Since(time.UnixMilli(p.since)).Abs() > pinLasts }

func pins(sizes map[string]int64) (all []pin) {
	for name := range sizes {
		var p pin
		if _, err := fmt.Sscanf(name, pinLayout, &p.moment, &p.since, &p.cluster, &p.keys); err == nil && p.name() == name {
			all = append(all, p)
		}
	}
	return all
}
