package pdclient

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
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
// A TiDB that stops cleanly leaves that lease, but deletes its key in /tidb/server/info. Such a
// TiDB is not listed.
//
// Sources: pingcap/tidb pkg/domain/infosync/info.go, pingcap/tiflow pkg/etcd/etcdkey.go.
func (c *Client) Registered(ctx context.Context) (out []Registered, err error) {
	for _, p := range []struct{ program, dir string }{{"TiDB", "/topology/tidb"},
		{"TiCDC", "/tidb/cdc"}, {"TiKV-CDC", "/tikv/cdc/capture"}} {
		keys, err := c.readKeys(ctx, below(p.dir))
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
	return c.withoutStoppedTiDB(ctx, out)
}

// withoutStoppedTiDB removes each TiDB that has no key in /tidb/server/info.
func (c *Client) withoutStoppedTiDB(ctx context.Context, all []Registered) ([]Registered, error) {
	isTiDB := func(r Registered) bool { return r.Program == "TiDB" }
	if !slices.ContainsFunc(all, isTiDB) {
		return all, nil
	}
	keys, err := c.readKeys(ctx, below("/tidb/server/info"))
	if err != nil {
		return nil, err
	}
	runs := map[string]bool{}
	for _, kv := range keys {
		var info struct {
			IP   string
			Port int `json:"listening_port"`
		}
		if err := json.Unmarshal(kv.Value, &info); err != nil {
			return all, nil // it may be any of them
		}
		// Only newer releases put brackets around an address of IPv6.
		runs[fmt.Sprintf("%s:%d", info.IP, info.Port)] = true
		runs[fmt.Sprintf("[%s]:%d", info.IP, info.Port)] = true
	}
	hasStopped := func(r Registered) bool { return isTiDB(r) && !runs[r.Address] }
	return slices.DeleteFunc(all, hasStopped), nil
}
