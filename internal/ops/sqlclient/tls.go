package sqlclient

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
)

// sslMode is a value of ssl-mode. A higher one demands all that a lower one does.
type sslMode int

const (
	unset sslMode = iota
	disabled
	preferred
	required
	verifyCA
	verifyIdentity
)

var sslModes = map[string]sslMode{"DISABLED": disabled, "PREFERRED": preferred,
	"REQUIRED": required, "VERIFY_CA": verifyCA, "VERIFY_IDENTITY": verifyIdentity}

var tlsVersions = map[string]uint16{"TLSV1": tls.VersionTLS10, "TLSV1.0": tls.VersionTLS10,
	"TLSV1.1": tls.VersionTLS11, "TLSV1.2": tls.VersionTLS12, "TLSV1.3": tls.VersionTLS13}

// sslMode returns the strictest mode that the flags and the options ask for. A PEM file demands
// TLS. With a CA, the server is always verified, and its name too, unless an option says otherwise.
// The clients of MySQL and MariaDB disagree about a file that both demands and disables TLS, so
// such a file is refused.
func (s Server) sslMode(file options, pem pdclient.Options) (sslMode, error) {
	mode := sslModes[strings.ToUpper(file["ssl-mode"].value)]
	verify, least := file["ssl-verify-server-cert"], preferred
	switch hasPEM := pem.CACert+pem.Cert != ""; {
	case verify.value == on:
		least = verifyIdentity
	case pem.CACert != "" && (mode == verifyCA || verify.value == off && s.CACert == ""):
		least = verifyCA
	case pem.CACert != "" || hasPEM && mode <= disabled && verify.value != off:
		least = verifyIdentity
	case hasPEM || file["ssl"].value == on:
		least = required
	}
	disabling := file["ssl-mode"]
	if file["ssl"].value == off {
		disabling = file["ssl"]
	}
	switch demand := max(mode, least); {
	case demand == verifyCA && pem.CACert == "":
		return 0, file["ssl-mode"].refuse("ssl-mode=VERIFY_CA needs the certificate of a CA",
			"add ssl-ca to the file, or pass --cacert")
	case mode != disabled && file["ssl"].value != off || s.CACert+s.Cert+s.Key != "":
		return demand, nil
	case demand >= required:
		return 0, disabling.refuse(disabling.name+" disables TLS, but another option demands it",
			"delete this line, or the other ssl options")
	}
	return disabled, nil
}

// configureTLS sets the TLS of c, which has its address. Only the mode preferred allows plaintext
// with a server that offers no TLS, and no mode allows it after a failed handshake.
func (s Server) configureTLS(fs fsys.FS, file options, c *mysql.Config) error {
	cert, key := file["ssl-cert"].value, file["ssl-key"].value // one file may have both
	pem := pdclient.Options{CACert: cmp.Or(s.CACert, file["ssl-ca"].value),
		Cert: cmp.Or(s.Cert, cert, s.Key, key), Key: cmp.Or(s.Key, key, s.Cert, cert)}
	mode, err := s.sslMode(file, pem)
	if err != nil || mode == disabled || mode == preferred && c.Net == "unix" {
		return err
	}
	if c.TLS, err = pdclient.LoadCertificates(fs, pem); err != nil {
		return err
	}
	c.AllowFallbackToPlaintext, c.TLS.InsecureSkipVerify = mode == preferred, mode < verifyIdentity
	c.TLS.ServerName = cmp.Or(s.Host, file["host"].value, "127.0.0.1")
	if c.Net == "unix" {
		c.TLS.ServerName = "localhost"
	}
	if mode == verifyCA {
		c.TLS.VerifyConnection = verifyChain(c.TLS.RootCAs)
	}
	if o, ok := file["tls-version"]; ok {
		return limitVersions(c.TLS, o)
	}
	return nil
}

// verifyChain accepts each certificate that one of the roots has signed, for any host name.
func verifyChain(roots *x509.CertPool) func(tls.ConnectionState) error {
	return func(state tls.ConnectionState) error {
		o := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
		for _, cert := range state.PeerCertificates[1:] {
			o.Intermediates.AddCert(cert)
		}
		if _, err := state.PeerCertificates[0].Verify(o); err != nil {
			return &tls.CertificateVerificationError{Err: err}
		}
		return nil
	}
}

// limitVersions obeys the list of tls-version. crypto/tls takes only a range.
func limitVersions(c *tls.Config, o option) error {
	var versions []uint16
	for name := range strings.SplitSeq(strings.ToUpper(o.value), ",") {
		versions = append(versions, tlsVersions[strings.TrimSpace(name)])
	}
	slices.Sort(versions)
	versions = slices.Compact(versions)
	c.MinVersion, c.MaxVersion = versions[0], versions[len(versions)-1]
	if c.MinVersion == 0 || int(c.MaxVersion-c.MinVersion) >= len(versions) {
		return o.refuse("tls-version must list consecutive versions, such as TLSv1.2,TLSv1.3",
			correctLine)
	}
	return nil
}
