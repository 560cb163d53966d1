package pdclient

import (
	"context"
	"errors"
	"math"
	"net"
	"strings"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
)

// The etcd inside PD answers gRPC on PD's client port. Its HTTP gateway can be off, and is so
// by default after 8.5.

// etcdConn lets etcd's generated clients reach a PD. Each call has its own connection: PD often
// restarts between two of them, and gRPC would then pause before it connects again.
type etcdConn struct{ *Client }

// Invoke implements grpc.ClientConnInterface, with the errors of Client.do. Like Client.read, it
// repeats a call that changes nothing.
func (c etcdConn) Invoke(ctx context.Context, method string, in, out any,
	_ ...grpc.CallOption) error {
	call := func() error { return c.invokeOnce(ctx, method, in, out) }
	if method == etcdserverpb.KV_Range_FullMethodName {
		return repeatIfBroken(call)
	}
	return call()
}

// NewStream implements grpc.ClientConnInterface. No call of this package streams.
func (etcdConn) NewStream(context.Context, *grpc.StreamDesc, string,
	...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.ErrUnsupported
}

// brokenCall is a call that has got a connection, and no answer.
type brokenCall struct{ reason string }

func (e brokenCall) Error() string { return e.reason }

func (c etcdConn) invokeOnce(ctx context.Context, method string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var unreached atomic.Pointer[error] // gRPC keeps only its text
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := c.transport.DialContext(ctx, "tcp", address)
		if err != nil {
			unreached.Store(&err)
		}
		return conn, err
	}
	security := insecure.NewCredentials()
	if strings.HasPrefix(c.url, "https:") {
		security = credentials.NewTLS(c.transport.TLSClientConfig)
	}
	conn, err := grpc.NewClient("passthrough:///"+c.address, grpc.WithContextDialer(dial),
		grpc.WithTransportCredentials(security), grpc.WithNoProxy())
	if err != nil {
		return c.transportError(ctx, err)
	}
	defer conn.Close()
	s := status.Convert(conn.Invoke(ctx, method, in, out, grpc.MaxCallRecvMsgSize(math.MaxInt32)))
	hasNoAnswer := s.Code() == codes.Unavailable || s.Code() == codes.Internal ||
		s.Code() == codes.DeadlineExceeded
	switch {
	case s.Code() == codes.OK:
		return nil
	case ctx.Err() != nil:
		return c.transportError(ctx, ctx.Err())
	case unreached.Load() != nil:
		return c.transportError(ctx, *unreached.Load())
	case hasNoAnswer && !strings.HasPrefix(s.Message(), "etcdserver: "):
		return c.transportError(ctx, brokenCall{s.Message()})
	}
	return &Refusal{Request: strings.TrimPrefix(method, "/"), Text: s.Message()}
}

func (c *Client) kv() etcdserverpb.KVClient { return etcdserverpb.NewKVClient(etcdConn{c}) }

// etcdPath begins the Path of a pdstate.Request for etcd. Its Body is etcd's message as JSON.
const etcdPath = "/v3/"

// sendToEtcd is Client.do for such a request.
func (c *Client) sendToEtcd(ctx context.Context, r pdstate.Request) error {
	var method string
	var in, out proto.Message
	switch strings.TrimPrefix(r.Path, etcdPath) {
	case "kv/put":
		method = etcdserverpb.KV_Put_FullMethodName
		in, out = new(etcdserverpb.PutRequest), new(etcdserverpb.PutResponse)
	case "kv/deleterange":
		method = etcdserverpb.KV_DeleteRange_FullMethodName
		in, out = new(etcdserverpb.DeleteRangeRequest), new(etcdserverpb.DeleteRangeResponse)
	case "kv/txn":
		method = etcdserverpb.KV_Txn_FullMethodName
		in, out = new(etcdserverpb.TxnRequest), new(etcdserverpb.TxnResponse)
	default:
		return errs.Unsupportedf(r.Path, "this request to etcd is unknown")
	}
	if err := protojson.Unmarshal([]byte(r.Body), in); err != nil {
		return errs.Unsupportedf(r.Path, "the request to etcd does not decode: %v", err)
	}
	return etcdConn{c}.Invoke(ctx, method, in, out)
}

// keyRange is the keys of etcd in [start, end). Without an end, it is only the key at its start.
type keyRange struct{ start, end string }

// below returns the keys that begin with dir and a slash. "0" follows "/" in ASCII.
func below(dir string) keyRange { return keyRange{dir + "/", dir + "0"} }

// keysPerPage bounds the memory that PD needs for an answer.
const keysPerPage = 1000

// readKeys reads the keys of some ranges, in their order.
func (c *Client) readKeys(ctx context.Context, ranges ...keyRange) (out []etcd.KV, _ error) {
	for _, r := range ranges {
		q := &etcdserverpb.RangeRequest{Key: []byte(r.start), RangeEnd: []byte(r.end),
			Limit: keysPerPage}
		for {
			page, err := c.kv().Range(ctx, q)
			if err != nil {
				return nil, wrapReadError(err)
			}
			for _, kv := range page.Kvs {
				out = append(out, etcd.KV{Key: kv.Key, Value: kv.Value, Mod: kv.ModRevision,
					Version: kv.Version, Lease: kv.Lease})
			}
			if !page.More || len(page.Kvs) == 0 {
				break
			}
			q.Key = []byte(string(out[len(out)-1].Key) + "\x00")
		}
	}
	return out, nil
}

// readEtcdClusterID returns the id of PD's etcd, which is in the header of each of its answers.
func (c *Client) readEtcdClusterID(ctx context.Context) (uint64, error) {
	answer, err := c.kv().Range(ctx, &etcdserverpb.RangeRequest{Key: []byte("/pd/cluster_id")})
	return answer.GetHeader().GetClusterId(), wrapReadError(err)
}

func (c *Client) changeKeys(ctx context.Context, changes []etcd.Change) (err error) {
	for _, change := range changes {
		if change.Deletes {
			_, err = c.kv().DeleteRange(ctx, &etcdserverpb.DeleteRangeRequest{Key: change.Key})
		} else {
			_, err = c.kv().Put(ctx, &etcdserverpb.PutRequest{Key: change.Key, Value: change.Value})
		}
		if err != nil {
			return wrapChangeError(err)
		}
	}
	return nil
}
