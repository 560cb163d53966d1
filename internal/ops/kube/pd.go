package kube

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// ReachPD returns the options for calls to PD at url. The URL of a member resolves only inside of
// Kubernetes, so these calls go through kubectl port-forward. Any other URL is the user's own, and
// is used directly. The client certificate is never written to a file.
func (c *cluster) ReachPD(ctx context.Context, url string) (way pdclient.Options, err error) {
	way.URL = url
	if len(c.allNodes().Of(deploy.PD).Named(url)) == 0 { // the user's own URL needs no tunnel
		return way, nil
	}
	way.Dial = func(ctx context.Context, _, address string) (net.Conn, error) {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		pod, _, _ := strings.Cut(host, ".")
		return c.tunnels.dial(ctx, c.kubectl, pod, port)
	}
	if strings.HasPrefix(url, "https:") {
		way.TLS, err = c.readClientSecret(ctx)
	}
	return way, err
}

// readClientSecret returns the certificate with which tidb-operator 1 and 2 call PD.
func (c *cluster) readClientSecret(ctx context.Context) (*tls.Config, error) {
	name := c.name + "-cluster-client-secret"
	secrets, err := get[struct{ Data map[string][]byte }](ctx, c.kubectl, "secrets", name)
	if err != nil {
		return nil, err
	}
	e := &errs.Error{Class: errs.ErrIO, Op: "read", Path: "Secret " + name,
		Advice: hint.Words("add ca.crt, tls.crt and tls.key of a PD client to it")}
	if len(secrets) == 0 {
		e.Reason = "it does not exist"
		return nil, e
	}
	files, authorities := secrets[0].Data, x509.NewCertPool()
	pair, err := tls.X509KeyPair(files["tls.crt"], files["tls.key"])
	hasCA := authorities.AppendCertsFromPEM(files["ca.crt"])
	if err != nil || !hasCA {
		e.Reason, e.Err = "it is missing a certificate or its key", err
		return nil, e
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: authorities,
		Certificates: []tls.Certificate{pair}}, nil
}

// Curl returns the words that replace curl in a suggested request. They run curl in the pod of the
// member, because its name resolves only inside of Kubernetes.
func (c *cluster) Curl(member deploy.Node) string {
	if member.Host == "" {
		return "curl"
	}
	args := []string{"exec", member.Host, "-c", "pd", "--", "curl"}
	if s := c.Server(member); s.Cert != "" {
		args = append(args, "--cacert", s.CACert, "--cert", s.Cert, "--key", s.Key)
	}
	return c.spell(args...)
}

// Tools runs curl in the pod of the member. No pod of the cluster has br.
func (c *cluster) Tools(member deploy.Node) restart.Tools {
	return restart.Tools{CurlInPod: c.Curl(member), BackupObjects: c.spellBackupObjects()}
}

// Server says how to run pd-server for a revival. It runs in the member's helper pod, which has the
// image and the volumes of PD.
func (c *cluster) Server(member deploy.Node) resume.Server {
	own := c.serverOf(member.Host)
	s := resume.Server{Name: member.Name, PeerURL: member.PeerURL, Home: "/", Program: "/pd-server",
		Settings: peerSettings.ReplaceAllString(own.settings, "")}
	if peer, err := url.Parse(member.PeerURL); err == nil && peer.Scheme == "https" {
		dir := own.tlsDir()
		s.CACert, s.Cert, s.Key = dir+"/ca.crt", dir+"/tls.crt", dir+"/tls.key"
		s.Loopback = peer.Hostname() // see newHelper
	}
	return s
}

// peerSettings matches the lines with which tidb-operator v2 tells a member where the others are.
var peerSettings = regexp.MustCompile(`(?m)^(join|initial-cluster(-state)?) *=.*\n`)

// HasMoved tells whether peerURL, from the data of PD, belongs to no member of this cluster. That
// is so after a restore into another namespace, or under another name. A loopback URL never counts
// as moved: such a member has no other members to look for.
func (c *cluster) HasMoved(peerURL string) bool {
	peer, err := url.Parse(peerURL)
	if err != nil || net.ParseIP(peer.Hostname()).IsLoopback() {
		return false
	}
	// Compare only POD.SERVICE.NAMESPACE. The scheme and the cluster domain may have changed since
	// the member has joined.
	const podServiceNamespace = 3
	labels := strings.SplitN(peer.Hostname(), ".", podServiceNamespace+1)
	name := "://" + strings.Join(labels[:min(len(labels), podServiceNamespace)], ".")
	return !slices.ContainsFunc(c.servers, func(s *server) bool {
		return strings.Contains(s.PeerURL, name+".") || strings.Contains(s.PeerURL, name+":")
	})
}
