package reenter

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// writeCertificate returns the files of a self-signed certificate for 127.0.0.1.
func writeCertificate(t *testing.T) (cert, key string) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IsCA: true,
		BasicConstraintsValid: true, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	template.Subject.CommonName = "test"
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(),
		private)
	check(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	check(t, err)
	write := func(kind string, der []byte) string {
		return writeFile(t, "pem", string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})))
	}
	return write("CERTIFICATE", certDER), write("PRIVATE KEY", keyDER)
}

func TestTLSAndPasswords(t *testing.T) {
	cert, key := writeCertificate(t)
	otherCA, _ := writeCertificate(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	port := listener.Addr().(*net.TCPAddr).Port
	check(t, listener.Close())
	const password = "se#cr et"
	startServer(t, "CREATE USER tls@localhost IDENTIFIED BY '"+password+"' REQUIRE SSL; "+
		"CREATE USER x509@localhost IDENTIFIED BY '"+password+"' REQUIRE X509",
		"--skip-networking=0", "--bind-address=127.0.0.1", fmt.Sprint("--port=", port),
		"--ssl-ca="+cert, "--ssl-cert="+cert, "--ssl-key="+key)
	cnf := writeFile(t, "my.cnf", "[client]\nsocket=/none\npassword='"+password+"' # new\n")
	for _, c := range []struct {
		Server
		cause string
	}{
		{Server{User: "tls"}, ""},
		{Server{User: "tls", CACert: cert}, ""},
		{Server{User: "x509", CACert: cert, Cert: cert, Key: key}, ""},
		{Server{User: "x509"}, "denied"},
		{Server{User: "tls", CACert: otherCA}, "certificate"},
		{Server{User: "tls", Password: password + "2"}, "denied"},
	} {
		c.Host, c.Port, c.OptionFile = "127.0.0.1", uint16(port), cnf
		s, err := connect(t.Context(), fsys.NewOS(), c.Server)
		if c.cause == "" {
			check(t, err)
			s.close()
			continue
		}
		wantError(t, err, c.cause)
		if strings.Contains(err.Error(), password) {
			t.Error("the error shows the password:", err)
		}
	}
}

func TestCertificateForbidsPlainText(t *testing.T) {
	o := startServer(t, "").options("")
	o.Server.CACert, _ = writeCertificate(t)
	_, err := connect(t.Context(), o.FS, o.Server)
	wantError(t, err, "does not support TLS")
}

func TestOptionFile(t *testing.T) {
	got := parseOptions("password=no\n[Client] # a\r\n ssl_ca = /a b # c\nquick\n" +
		`password = "x\"#\\\s=" ` + "\n[mysqld]\nsocket=/server\n")
	if want := map[string]string{"ssl-ca": "/a b", "password": `x"#\ =`}; !maps.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
