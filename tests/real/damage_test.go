package real

import (
	"bytes"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// Kinds of files in a store.
const (
	anSST       = "db/*.sst"
	theWAL      = "db/*.log"
	theManifest = "db/MANIFEST-*"
	theRaftLog  = "raft-engine/*.raftlog"
)

func (c *cluster) dial(i int) *grpc.ClientConn {
	conn, err := grpc.NewClient(c.stores[i].address, grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(c.T, err)
	c.Cleanup(func() { conn.Close() })
	return conn
}

// compact moves all data of running stores into SSTs, and collects their garbage.
func (c *cluster) compact(stores ...int) {
	c.compactOnly([]string{"write", "default", "lock", "raft"}, stores...)
}

// compactOnly is compact for some column families. The others still need the write-ahead logs.
func (c *cluster) compactOnly(families []string, stores ...int) {
	for _, i := range stores {
		debug := debugpb.NewDebugClient(c.dial(i))
		for _, cf := range families {
			_, err := debug.Compact(c.Context(), &debugpb.CompactRequest{Db: debugpb.DB_KV, Cf: cf,
				Threads: 1, BottommostLevelCompaction: debugpb.BottommostLevelCompaction_Force})
			check(c.T, err)
		}
	}
	c.tell("stores %v have compacted %v", stores, families)
}

// eraseRows deletes the first rows of a table on one running store, past raft.
func (c *cluster) eraseRows(i int, table int64) {
	resp, err := tikvpb.NewTikvClient(c.dial(i)).UnsafeDestroyRange(c.Context(),
		&kvrpcpb.UnsafeDestroyRangeRequest{Context: &kvrpcpb.Context{},
			StartKey: row(table, 0), EndKey: row(table, 5)})
	if err != nil || resp.Error != "" {
		c.Fatal(resp, err)
	}
	c.tell("store %d lacks rows of table %d", i, table)
}

// largest returns the largest file of a kind, and its bytes without the zeros at its end.
func (c *cluster) largest(i int, kind string) (path string, content []byte) {
	c.Helper()
	paths, _ := filepath.Glob(c.path(c.stores[i].dir, kind))
	for _, p := range paths {
		b, err := os.ReadFile(p)
		check(c.T, err)
		if b = bytes.TrimRight(b, "\x00"); len(b) > len(content) {
			path, content = p, b
		}
	}
	if path == "" {
		c.Fatalf("store %d has no %s", i, kind)
	}
	return path, content
}

func (c *cluster) overwrite(path string, at int, b []byte) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	check(c.T, err)
	defer f.Close()
	_, err = f.WriteAt(b, int64(at))
	check(c.T, err)
}

// flip inverts 16 bytes in the first half of a file.
func (c *cluster) flip(kind string, stores ...int) {
	for _, i := range stores {
		path, content := c.largest(i, kind)
		at := len(content)/10 + c.rand.Intn(len(content)*4/10)
		b := content[at : at+16]
		for j := range b {
			b[j] ^= 0xFF
		}
		c.overwrite(path, at, b)
		c.tell("store %d: %s is damaged at %d of %d", i, filepath.Base(path), at, len(content))
	}
}

func (c *cluster) remove(kind string, stores ...int) {
	c.filesGone = true
	for _, i := range stores {
		path, _ := c.largest(i, kind)
		check(c.T, os.Remove(path))
		c.tell("store %d: %s is gone", i, filepath.Base(path))
	}
}

// empty cuts files to no bytes.
func (c *cluster) empty(pattern string) {
	paths, _ := filepath.Glob(c.path(pattern))
	for _, path := range paths {
		check(c.T, os.Truncate(path, 0))
	}
	c.tell("emptied: %s", paths)
}

// forget plays disks that lose synced writes at a power failure: the raft log lacks its end.
func (c *cluster) forget(stores ...int) {
	c.disks.Lied = true
	for _, i := range stores {
		path, content := c.largest(i, theRaftLog)
		n := 10_000 + c.rand.Intn(20_000)
		c.overwrite(path, len(content)-n, make([]byte, n))
		c.tell("store %d: %s lacks its last %d bytes", i, filepath.Base(path), n)
	}
}

// snapshot copies the directory of a running server, as a snapshot of its volume would.
func (c *cluster) snapshot(p *process) {
	p.signal(syscall.SIGSTOP)
	defer p.signal(syscall.SIGCONT)
	time.Sleep(50 * time.Millisecond)
	check(c.T, os.CopyFS(c.path(p.name+".snapshot"), os.DirFS(c.path(p.name))))
	c.tell("a snapshot of %s is taken", p.name)
}

// restore puts the snapshots in the place of the directories.
func (c *cluster) restore(servers ...*process) {
	for _, p := range servers {
		check(c.T, os.RemoveAll(c.path(p.name)))
		check(c.T, os.Rename(c.path(p.name+".snapshot"), c.path(p.name)))
		c.tell("%s is restored", p.name)
	}
}
