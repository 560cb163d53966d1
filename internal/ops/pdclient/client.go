// Package pdclient talks to a running PD by its HTTP API, and to its etcd by gRPC. It reaches no
// address but the one that it is given: it uses no proxy and follows no redirect.
package pdclient

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// requestTimeout bounds one request. PD answers most of them within milliseconds.
const requestTimeout = 30 * time.Second

// Options say where PD is.
type Options struct {
	URL string
	// CACert, Cert and Key are PEM files. Without them, TLS has the certificates; nil: none.
	CACert, Cert, Key string
	TLS               *tls.Config
	// Dial connects to the host of URL, if the network of this machine does not lead there.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Client sends requests to one PD.
type Client struct {
	url       string // without a slash at the end
	address   string // HOST:PORT
	http      *http.Client
	transport *http.Transport // of http
}

// New returns a client. It reads the certificates and sends nothing.
func New(fs fsys.FS, o Options) (*Client, error) {
	usage := func(reason string) error {
		return &errs.Error{Class: errs.ErrUsage, Op: "usage", Reason: reason}
	}
	address := o.URL
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	address = strings.TrimRight(address, "/")
	if o.URL == "PD-URL" {
		return nil, usage("PD-URL stands for the client URL of PD: write http://HOST:2379")
	}
	u, err := url.Parse(address)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Host == "" || u.Path != "" {
		return nil, usage(fmt.Sprintf("%q is not a URL of PD: write http://HOST:2379", o.URL))
	}
	t := &http.Transport{Proxy: nil, TLSHandshakeTimeout: requestTimeout, TLSClientConfig: o.TLS,
		DialContext: o.Dial}
	if o.Dial == nil {
		t.DialContext = new(net.Dialer).DialContext
	}
	if o.CACert != "" || o.Cert != "" || o.Key != "" {
		if u.Scheme != "https" {
			return nil, usage("certificates need a URL that begins with https://")
		}
		if t.TLSClientConfig, err = LoadCertificates(fs, o); err != nil {
			return nil, err
		}
	}
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	port := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	return &Client{url: address, address: net.JoinHostPort(u.Hostname(), port), transport: t,
		http: &http.Client{Transport: t, Timeout: requestTimeout, CheckRedirect: stay}}, nil
}

// maxPEM is the size of the largest file with certificates or a key, in bytes.
const maxPEM = 16 << 20

// LoadCertificates returns the settings of TLS for the PEM files of o.
func LoadCertificates(fs fsys.FS, o Options) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if o.CACert != "" {
		b, err := fsys.ReadText(fs, o.CACert, maxPEM)
		if err != nil {
			return nil, err
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(b) {
			return nil, &errs.Error{Class: errs.ErrUsage, Op: "read the certificate",
				Path: o.CACert,
				Err:  fsys.WithHidden(b, errors.New("the file has no certificate in PEM form"))}
		}
	}
	if o.Cert != "" || o.Key != "" {
		cert, err := fsys.ReadText(fs, o.Cert, maxPEM)
		if err != nil {
			return nil, err
		}
		key, err := fsys.ReadText(fs, o.Key, maxPEM)
		if err != nil {
			return nil, err
		}
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			path, text := o.Cert, cert
			if block, _ := pem.Decode(key); block == nil {
				path, text = o.Key, key
			}
			return nil, &errs.Error{Class: errs.ErrUsage, Op: "read the certificate", Path: path,
				Err: fsys.WithHidden(text, err)}
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}

// URL returns the address of PD.
func (c *Client) URL() string { return c.url }

// Refusal is an answer of PD that is not a success.
type Refusal struct {
	Request string // method and path
	Status  int    // of HTTP; 0 for etcd
	Text    string
}

func (r *Refusal) Error() string {
	if r.Status == 0 {
		return fmt.Sprintf("PD refuses %s: %s", r.Request, r.Text)
	}
	return fmt.Sprintf("PD refuses %s: %s (HTTP %d)", r.Request, r.Text, r.Status)
}

// Send sends a request and returns PD's answer. It returns no error if PD answers that there is
// nothing to do. If PD refuses, the error wraps a *Refusal.
func (c *Client) Send(ctx context.Context, r pdstate.Request) ([]byte, error) {
	if strings.HasPrefix(r.Path, etcdPath) {
		return nil, wrapChangeError(c.sendToEtcd(ctx, r))
	}
	b, err := c.do(ctx, r.Method, r.URLPath(), r.Body, wholeAnswer)
	if refusal, ok := err.(*Refusal); ok {
		// A request for a store has nothing to do if that is a tombstone, or forgotten.
		gone := strings.HasPrefix(r.Path, "store/") &&
			(refusal.Status == http.StatusGone || strings.Contains(refusal.Text, "not found"))
		alreadyDone := r.Done != "" && strings.Contains(refusal.Text, r.Done)
		if gone || alreadyDone {
			return nil, nil
		}
	}
	return b, wrapChangeError(err)
}

// wrapChangeError gives class ErrPartial to a *Refusal. It returns other errors unchanged.
func wrapChangeError(err error) error {
	if refusal, ok := err.(*Refusal); ok {
		return &errs.Error{Class: errs.ErrPartial, Op: "change PD", Err: refusal,
			Advice: hint.Words("fix the cause, and run the same command again")}
	}
	return err
}

// wholeAnswer, as the limit of a request, reads the answer to its end.
const wholeAnswer = math.MaxInt64

// read is do for a request that changes nothing.
func (c *Client) read(ctx context.Context, path string, limit int64) (b []byte, _ error) {
	err := repeatIfBroken(func() (err error) {
		b, err = c.do(ctx, "GET", path, "", limit)
		return err
	})
	return b, err
}

// repeatIfBroken repeats a request if its connection breaks. A port-forward of kubectl can drop a
// connection although PD works, and the caller would then take PD for silent.
func repeatIfBroken(request func() error) error {
	const attempts, pause = 3, 200 * time.Millisecond
	for attempt := 1; ; attempt++ {
		if err := request(); attempt == attempts || !isBrokenConnection(err) {
			return err
		}
		time.Sleep(pause) // if the context ends meanwhile, the next attempt says so
	}
}

// isBrokenConnection tells whether the other side has accepted a connection, and then closed it.
func isBrokenConnection(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) ||
		errors.As(err, new(brokenCall))
}

// do sends a request, and returns at most limit bytes of the answer's body. The error is a *Refusal
// if the status is not 200, and has class ErrIO if PD cannot be reached.
func (c *Client) do(ctx context.Context, method, path, body string, limit int64) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.url+path, strings.NewReader(body))
	if err != nil {
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "usage", Err: err}
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	answer, err := c.http.Do(req)
	if err != nil {
		return nil, c.transportError(ctx, err)
	}
	defer answer.Body.Close()
	b, err := io.ReadAll(io.LimitReader(answer.Body, limit))
	if err != nil {
		return nil, c.transportError(ctx, err)
	}
	if answer.StatusCode != http.StatusOK {
		return nil, &Refusal{Request: method + " " + path, Status: answer.StatusCode,
			Text: refusalText(b)}
	}
	return b, nil
}

// transportError returns the error of a request that got no complete answer.
func (c *Client) transportError(ctx context.Context, err error) error {
	switch ctx.Err() {
	case context.Canceled:
		return &errs.Error{Class: errs.ErrInterrupted, Op: "interrupted", Err: ctx.Err()}
	case context.DeadlineExceeded:
		return &errs.Error{Class: errs.ErrIO, Op: "reach PD", Path: c.url,
			Reason: "the request has timed out", Err: ctx.Err(),
			Advice: hint.Words("check that PD has a leader, and run the same command again")}
	}
	return &errs.Error{Class: errs.ErrIO, Op: "reach PD", Path: c.url, Err: err,
		Advice: hint.Words("start PD, and check --pd-url")}
}

// refusalText is the text of a refusal: some are JSON strings.
func refusalText(b []byte) string {
	var s string
	if json.Unmarshal(b, &s) == nil {
		return s
	}
	return string(bytes.TrimSpace(b))
}

// get reads a part of PD's state.
func (c *Client) get(ctx context.Context, path string, into any) error {
	b, err := c.read(ctx, pdstate.APIPath+path, wholeAnswer)
	if err != nil {
		return wrapReadError(err)
	}
	return c.decode(b, into)
}

// wrapReadError gives class ErrIO to the *Refusal of a request that only reads. It returns other
// errors unchanged.
func wrapReadError(err error) error {
	if refusal, ok := err.(*Refusal); ok {
		return &errs.Error{Class: errs.ErrIO, Op: "read PD's state", Err: refusal,
			Advice: hint.Words("check that PD works, and run the same command again")}
	}
	return err
}

func (c *Client) decode(b []byte, into any) error {
	if err := json.Unmarshal(b, into); err != nil {
		return &errs.Error{Class: errs.ErrUnsupported, Op: "read the answer of PD", Path: c.url,
			Err: err, Advice: hint.Words("check that --pd-url is the client URL of PD")}
	}
	return nil
}
