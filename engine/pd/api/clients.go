package api

import (
	"context"
	"encoding/json"
	"strings"
)

// Registered is a server that has a lease in PD's etcd.
type Registered struct {
	Program string // TiDB, TiCDC or TiKV-CDC
	Address string // HOST:PORT
}

// Registered lists the clients of TiKV that have a lease. The lease of a killed TiDB ends after
// 45 s, and that of TiCDC after 10 s. This time begins anew when PD starts.
//
// Sources: pingcap/tidb pkg/domain/infosync/info.go, pingcap/tiflow pkg/etcd/etcdkey.go.
func (c *Client) Registered(ctx context.Context) (out []Registered, err error) {
	for _, p := range []struct{ program, dir string }{{"TiDB", "/topology/tidb"},
		{"TiCDC", "/tidb/cdc"}, {"TiKV-CDC", "/tikv/cdc/capture"}} {
		// "0" follows "/" in ASCII, so this range has all keys below p.dir.
		keys, err := c.readKeys(ctx, p.dir+"/", p.dir+"0")
		if err != nil {
			return nil, err
		}
		for _, kv := range keys {
			if kv.Lease == 0 {
				continue
			}
			switch key := string(kv.Key); {
			case strings.HasSuffix(key, "/ttl"): // TiDB writes DIR/ADDRESS/ttl
				address := strings.TrimSuffix(strings.TrimPrefix(key, p.dir+"/"), "/ttl")
				out = append(out, Registered{p.program, address})
			case strings.Contains(key, "/capture/"): // a CDC server has its address in the value
				var capture struct{ Address string }
				if err := json.Unmarshal(kv.Value, &capture); err == nil {
					out = append(out, Registered{p.program, capture.Address})
				}
			}
		}
	}
	return out, nil
}
