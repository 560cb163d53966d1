package fakepd

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// Stand-ins for PD speak JSON, as the recordings of real ones do. This file puts etcd's gRPC in
// front of them.

// Serve starts a server for a stand-in, as Configure sets it up.
func Serve(standIn http.Handler) *httptest.Server {
	s := httptest.NewUnstartedServer(nil)
	Configure(s.Config, standIn)
	s.Start()
	return s
}

// Configure lets a server answer like a PD without etcd's HTTP gateway. standIn gets each call of
// gRPC as the request that the gateway has for it. Only curl may send these itself.
func Configure(s *http.Server, standIn http.Handler) {
	etcd := grpc.NewServer(grpc.UnknownServiceHandler(
		func(_ any, call grpc.ServerStream) error { return translate(call, standIn) }))
	s.Protocols = new(http.Protocols)
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetHTTP2(true)
	s.Protocols.SetUnencryptedHTTP2(true)
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc"):
			etcd.ServeHTTP(w, r)
		case strings.HasPrefix(r.URL.Path, "/v3/") && !strings.HasPrefix(r.UserAgent(), "curl/"):
			http.NotFound(w, r)
		default:
			standIn.ServeHTTP(w, r)
		}
	})
}

// etcdCalls has the path in the gateway, and the messages, of each method.
var etcdCalls = map[string]struct {
	path    string
	in, out proto.Message
}{
	etcdserverpb.KV_Range_FullMethodName: {"kv/range",
		new(etcdserverpb.RangeRequest), new(etcdserverpb.RangeResponse)},
	etcdserverpb.KV_Put_FullMethodName: {"kv/put",
		new(etcdserverpb.PutRequest), new(etcdserverpb.PutResponse)},
	etcdserverpb.KV_DeleteRange_FullMethodName: {"kv/deleterange",
		new(etcdserverpb.DeleteRangeRequest), new(etcdserverpb.DeleteRangeResponse)},
	etcdserverpb.KV_Txn_FullMethodName: {"kv/txn",
		new(etcdserverpb.TxnRequest), new(etcdserverpb.TxnResponse)},
	etcdserverpb.Lease_LeaseRevoke_FullMethodName: {"lease/revoke",
		new(etcdserverpb.LeaseRevokeRequest), new(etcdserverpb.LeaseRevokeResponse)},
	etcdserverpb.Cluster_MemberUpdate_FullMethodName: {"cluster/member/update",
		new(etcdserverpb.MemberUpdateRequest), new(etcdserverpb.MemberUpdateResponse)},
}

// quotedLimit is a number that protojson writes as a string.
var quotedLimit = regexp.MustCompile(`("limit":)"(\d+)"`)

func translate(call grpc.ServerStream, standIn http.Handler) error {
	method, _ := grpc.MethodFromServerStream(call)
	known, ok := etcdCalls[method]
	if !ok {
		return status.Error(codes.Unimplemented, method)
	}
	in, out := proto.Clone(known.in), proto.Clone(known.out)
	if err := call.RecvMsg(in); err != nil {
		return err
	}
	var body bytes.Buffer // protojson varies its spaces on purpose
	text := protojson.MarshalOptions{UseProtoNames: true}.Format(in)
	if err := json.Compact(&body, []byte(text)); err != nil {
		return err
	}
	answer, request := httptest.NewRecorder(), quotedLimit.ReplaceAll(body.Bytes(), []byte("$1$2"))
	standIn.ServeHTTP(answer,
		httptest.NewRequest("POST", "/v3/"+known.path, bytes.NewReader(request)))
	if answer.Code != http.StatusOK {
		return status.Error(codes.Unavailable,
			"etcdserver: "+strings.TrimSpace(answer.Body.String()))
	}
	if answer.Body.Len() > 0 {
		err := protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(answer.Body.Bytes(), out)
		if err != nil {
			return err
		}
	}
	return call.SendMsg(out)
}
