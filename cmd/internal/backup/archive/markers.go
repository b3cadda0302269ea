package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/ring"
)

// Markers are empty files. Their names say everything, so a listing is enough to see them, whichever user wrote them.
//
//	damaged-FILE                        a check has found FILE damaged
//	damaged-segment-FOLDER-NUMBER       the same for a segment
//	identity-RANDOM                     tells the coordinators which target a continuous backup writes to
//	misdated                            a backup was dated before an earlier one, so names do not show the order
//	released-MOMENT                     an operator has released the loss after MOMENT
//	released-MOMENT-standby             the same, only for standbys that have stopped at MOMENT
//	restoring-MOMENT-SINCE-WHERE-RANGE  a restore needs the backup of MOMENT
//	successor-MOMENT-WHERE              a cluster was restored from this target, whose last backup was that of MOMENT
//	successor-MOMENT-WHERE-FOLDER-COUNT the same, and its continuous backup ended after COUNT segments of FOLDER
//	stream-FOLDER-PARENT-COUNT          the segments in FOLDER continue the first COUNT of PARENT
//
// Times are Unix milliseconds. WHERE is a hash of a cluster's ID, and RANGE one of a prefix.
const (
	DamagedPrefix        = "damaged-"
	DamagedSegmentPrefix = DamagedPrefix + "segment-"
	IdentityPrefix       = "identity-"
	IdentityLength       = 16
	MisdatedMarker       = "misdated"
	ReleasedPrefix       = "released-"
	pinLayout            = "restoring-%d-%d-%8s-%8s"
	SuccessorPrefix      = "successor-"
	// pinTTL is how long a pin counts after the last start of its restore. Nothing else ends the pin of a lost cluster.
	pinTTL = 7 * 24 * time.Hour
)

// ShortHash returns eight hexadecimal digits that stand for text in a file name.
func ShortHash(text string) string { return Checksum([]byte(text))[:8] }

func (sizes Listing) knownDamage(name string) error {
	if sizes.Has(DamagedPrefix + name) {
		return Damagef(name, "an earlier check has marked it")
	}
	return nil
}

// RetryOnDamage repeats a check that has found damage. A file counts as damaged only if two reads agree on that, because the
// first may have been changed on its way.
func RetryOnDamage(check func() error) error {
	if err := check(); !errors.Is(err, ErrDamaged) {
		return err
	}
	return check()
}

// MarkDamage keeps later backups from building on the file that err names. It does nothing if err is no damage, or
// is about a segment or a temporary file.
func MarkDamage(ctx context.Context, t target.Target, o RunOptions, err error) {
	var d *damageError
	if !errors.As(err, &d) || strings.Contains(d.file, "/") {
		return
	}
	if err := t.Put(ctx, DamagedPrefix+d.file, nil); err != nil {
		o.Notify(fmt.Sprintf("the next backup needs --full, because it cannot learn that %s is damaged: %v", d.file, err))
	}
}

// Pin keeps a backup from being pruned while a restore needs it. Unlike a note, it also works for another cluster.
type Pin struct {
	Moment, StartMillis     int64
	ClusterHash, PrefixHash string
}

// Name returns the name of the pin's file.
func (p Pin) Name() string {
	return fmt.Sprintf(pinLayout, p.Moment, p.StartMillis, p.ClusterHash, p.PrefixHash)
}

// Expired reports whether the pin no longer protects its backup. A date far in the future also counts as expired.
func (p Pin) Expired() bool { return time.Since(time.UnixMilli(p.StartMillis)).Abs() > pinTTL }

// Pins returns all pins, including expired ones, in no order.
func (sizes Listing) Pins() (all []Pin) {
	for name := range sizes {
		var p Pin
		if _, err := fmt.Sscanf(name, pinLayout, &p.Moment, &p.StartMillis, &p.ClusterHash, &p.PrefixHash); err == nil && p.Name() == name {
			all = append(all, p)
		}
	}
	return all
}

// PutIdempotent is Put for a file that an earlier attempt may have written. A target may refuse to overwrite it.
func PutIdempotent(ctx context.Context, t target.Target, name string, data []byte) error {
	err := t.Put(ctx, name, data)
	if !errors.Is(err, target.ErrRefused) {
		return err
	}
	if stored, failure := t.Get(ctx, name, 0, int64(len(data))+1); failure == nil && slices.Equal(stored, data) {
		return nil
	}
	return err
}

// TargetName returns a location as the coordinators record it: printable, and shortened at its beginning.
func TargetName(location string) string {
	name := strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return '?'
		}
		return r
	}, location)
	if len(name) > ring.MaxTargetNameBytes {
		name = "..." + name[len(name)-ring.MaxTargetNameBytes+3:]
	}
	return strings.ToValidUTF8(name, "")
}
