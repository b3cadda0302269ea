package identity

import (
	"crypto/x509"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/concern"
)

// webWarnBefore is the longest warning before a certificate for HTTPS expires. A certificate with a short life gets a
// sixth of it: automatic renewals happen before that.
const webWarnBefore = 14 * 24 * time.Hour

// Concerns reports an identity that expires, and a file with which the member could not start again.
func (f *File) Concerns(now time.Time) []*kringv1.Concern {
	out := expiryConcerns("an identity", "run 'kring certs rotate'", f.Current().Expires(), WarnBefore, now)
	if err := f.reloadErr.Load(); err != nil {
		out = append(out, concern.New(concern.CertificateInvalid, "repair the file before the member restarts", "cannot use its identity file: %v", *err))
	}
	return out
}

// Concerns reports a file of certificates that expire, or with which the gateway could not start again. Certificates that
// the gateway issues last as long as its identity.
func (w *WebCertificates) Concerns(now time.Time) (out []*kringv1.Concern) {
	if w.path == "" {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reread()
	if w.reloadErr != nil {
		out = append(out, concern.New(concern.CertificateInvalid, "repair the file before the gateway restarts", "cannot use %s: %v", w.path, w.reloadErr))
	}
	leaf := w.current.Leaf
	if now.Before(leaf.NotBefore) {
		out = append(out, concern.New(concern.CertificateInvalid, "check the clock, or replace "+w.path,
			"has a certificate for HTTPS that is not valid before %s", leaf.NotBefore.UTC().Format(time.DateTime)))
	}
	warn := min(webWarnBefore, leaf.NotAfter.Sub(leaf.NotBefore)/6)
	return append(out, expiryConcerns("a certificate for HTTPS", "replace "+w.path, w.expires, warn, now)...)
}

// Expires returns when the certificate in use expires, or an earlier one in its chain.
func (w *WebCertificates) Expires() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.path == "" {
		return w.issuer.Current().Expires()
	}
	return w.expires
}

// chainExpires returns the earliest end among the certificates of a chain.
func chainExpires(chain [][]byte) (earliest time.Time, err error) {
	for _, der := range chain {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return earliest, err
		}
		if earliest.IsZero() || c.NotAfter.Before(earliest) {
			earliest = c.NotAfter
		}
	}
	return earliest, nil
}

func expiryConcerns(what, remedy string, expires time.Time, warnBefore time.Duration, now time.Time) []*kringv1.Concern {
	day := expires.UTC().Format(time.DateOnly)
	switch left := expires.Sub(now); {
	case left <= 0:
		return []*kringv1.Concern{concern.New(concern.CertificateInvalid, remedy, "has %s that expired on %s", what, day)}
	case left < warnBefore:
		return []*kringv1.Concern{concern.New(concern.CertificateExpires, remedy, "has %s that expires on %s", what, day)}
	}
	return nil
}
