package transport

import (
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// Each end of a link sends a ping if it has heard nothing for pingAfter. After a silence of
// linkTimeout, it closes the link. The link must survive a network that stalls for a minute. TCP
// doubles its pauses meanwhile, so its next attempt can take another minute.
const pingAfter, linkTimeout = 3 * time.Second, 130 * time.Second

// loginTimeout is how long a host may take for its first answer.
const loginTimeout = 24 * time.Second

// http2Settings returns the settings that both ends of a link use. It needs no TLS inside ssh.
func http2Settings() (*http.Protocols, *http.HTTP2Config) {
	p := new(http.Protocols)
	p.SetUnencryptedHTTP2(true)
	return p, &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: linkTimeout - pingAfter,
		MaxConcurrentStreams: 1000,
		// A stream that nobody reads holds this much memory.
		MaxReceiveBufferPerStream: 512 << 10}
}

// conn makes a net.Conn of pipes, and counts its bytes. It has no deadlines: pings replace them.
type conn struct {
	pipes          io.ReadWriteCloser
	sent, received atomic.Int64
	once           sync.Once
	closed         chan struct{}
}

func newConn(pipes io.ReadWriteCloser) *conn {
	return &conn{pipes: pipes, closed: make(chan struct{})}
}

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.pipes.Read(p)
	c.received.Add(int64(n))
	return n, err
}

func (c *conn) Write(p []byte) (int, error) {
	n, err := c.pipes.Write(p)
	c.sent.Add(int64(n))
	return n, err
}

func (c *conn) Close() error {
	c.once.Do(func() { close(c.closed); c.pipes.Close() })
	return nil
}

func (c *conn) isClosed() bool {
	select {
	case <-c.closed:
		return true
	default:
		return false
	}
}

func (c *conn) LocalAddr() net.Addr              { return &net.UnixAddr{Net: "pipe"} }
func (c *conn) RemoteAddr() net.Addr             { return c.LocalAddr() }
func (c *conn) SetDeadline(time.Time) error      { return nil }
func (c *conn) SetReadDeadline(time.Time) error  { return nil }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }

// listener accepts one connection, and ends with it.
type listener struct {
	*conn
	// accepted is true after the first Accept. Later calls wait until the connection is closed.
	accepted bool
}

func (l *listener) Accept() (net.Conn, error) {
	if !l.accepted {
		l.accepted = true
		return l.conn, nil
	}
	<-l.closed
	return nil, net.ErrClosed
}

func (l *listener) Addr() net.Addr { return l.LocalAddr() }
