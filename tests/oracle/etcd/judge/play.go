package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/wal"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// play runs the only member of a cluster, and ends without closing it. Its script has a command in
// each line:
//
//	put KEY HEX    delete KEY
//	commit         commits the database, as etcd does each 100 ms
//	compact        compacts all old revisions, and waits for that
//	reopen         stops the member, and starts it again
//	dump           prints "KEY HEX" for each key
//	done           appends a byte to the file PROGRESS
func play(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: play DIR PROGRESS")
	}
	progress, err := os.OpenFile(args[1], os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	wal.SegmentSizeBytes = 32 << 10
	p := &player{dir: args[0], progress: progress}
	if err := p.start(); err != nil {
		return err
	}
	script := bufio.NewScanner(os.Stdin)
	for script.Scan() {
		if err := p.do(strings.Fields(script.Text())); err != nil {
			return err
		}
	}
	return script.Err()
}

type player struct {
	*embed.Etcd
	dir      string
	progress *os.File
}

// start runs the member as PD does, but with a shorter log between snapshots. Only the script
// commits the database, so that a seed gives the same files again.
func (p *player) start() (err error) {
	cfg := embed.NewConfig()
	cfg.Name, cfg.Dir = "pd", p.dir
	cfg.ListenPeerUrls, cfg.ListenClientUrls = []url.URL{loopback("0")}, nil
	cfg.AdvertisePeerUrls = []url.URL{loopback("2380")}
	cfg.AdvertiseClientUrls = []url.URL{loopback("2379")}
	cfg.InitialCluster = cfg.InitialClusterFromName(cfg.Name)
	cfg.TickMs, cfg.ElectionMs = 5, 50
	cfg.SnapshotCount, cfg.SnapshotCatchUpEntries = 15, 5
	cfg.BackendBatchInterval = timeout
	// The reason of a fatal error is only in the log.
	cfg.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.New(zapcore.NewCore(
		zapcore.NewConsoleEncoder(zapcore.EncoderConfig{MessageKey: "message"}), os.Stderr,
		zap.PanicLevel)))
	if p.Etcd, err = embed.StartEtcd(cfg); err != nil {
		return err
	}
	return ready(p.Etcd)
}

func (p *player) do(words []string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	switch words[0] {
	case "put":
		put := &pb.PutRequest{Key: []byte(words[1])}
		if put.Value, err = hex.DecodeString(words[2]); err == nil {
			_, err = p.Server.Put(ctx, put)
		}
	case "delete":
		_, err = p.Server.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(words[1])})
	case "commit":
		p.Server.Backend().ForceCommit()
	case "compact":
		_, err = p.Server.Compact(ctx,
			&pb.CompactionRequest{Revision: p.Server.KV().Rev(), Physical: true})
	case "reopen":
		p.Close()
		err = p.start()
	case "dump":
		var all *pb.RangeResponse
		all, err = p.Server.Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
		for _, kv := range all.GetKvs() {
			fmt.Printf("%s %X\n", kv.Key, kv.Value)
		}
	case "done":
		_, err = p.progress.WriteString(".")
	default:
		err = fmt.Errorf("unknown command %q", words[0])
	}
	return err
}
