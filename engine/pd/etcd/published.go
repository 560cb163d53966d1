package etcd

import (
	"bytes"
	"encoding/json"
	"io"
	"regexp"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Attributes are what a member tells the others when it starts.
type Attributes struct {
	Name       string   `json:"name"`
	ClientURLs []string `json:"clientURLs"`
}

// The database does not have the attributes, but the log and the snapshots beside it do (etcd
// v3.5.15 server/etcdserver/server.go publish). In the log they follow their key and some
// bytes of protobuf. In a snapshot, which is JSON, other fields are between, and quotes have a
// backslash:
//
//	/0/members/6e990d1b3ea0d5db/attributes …{"name":"pd-1","clientURLs":["http://10.0.1.1:2379"]}
var (
	attributesKey = regexp.MustCompile(`/0/members/([0-9a-f]{1,16})/attributes`)
	attributes    = regexp.MustCompile(`\{\\?"name\\?":[^}]+\}`)
)

// maxAttributesLen is the number of bytes after a key in which its attributes must end.
const maxAttributesLen = 1300

// Published returns the last attributes of each member that the log or a snapshot of memberDir has.
// What cannot be read is left out.
func Published(fs fsys.FS, memberDir string) map[uint64]Attributes {
	out := map[uint64]Attributes{}
	for _, part := range []string{snapDir, walDir} { // the log is newer
		dir := fs.PathJoin(memberDir, part)
		names, err := list(fs, dir) // sorted, the oldest first
		if err != nil {
			continue
		}
		for _, n := range names {
			if strings.HasSuffix(n, ".wal") || strings.HasSuffix(n, ".snap") {
				searchAttributes(fs, fs.PathJoin(dir, n), out)
			}
		}
	}
	return out
}

// searchAttributes searches the bytes of one file for the attributes of members, and puts them into
// out. It reads overlapping pieces, so that it also finds a match across their border.
func searchAttributes(fs fsys.FS, path string, out map[uint64]Attributes) {
	f, err := fs.Open(path, vfs.SequentialReadsOption)
	if err != nil {
		return
	}
	defer f.Close()
	const step, overlap = 1 << 20, 4 << 10
	b, kept := make([]byte, overlap+step), 0
	for {
		n, err := io.ReadFull(f, b[kept:])
		text := b[:kept+n]
		addAttributes(text, out)
		if err != nil { // this was the last readable piece
			return
		}
		kept = copy(b, text[len(text)-overlap:])
	}
}

// addAttributes puts the attributes in text into out, by member id. It skips those that do not
// decode.
func addAttributes(text []byte, out map[uint64]Attributes) {
	keys := attributesKey.FindAllSubmatchIndex(text, -1)
	for i, m := range keys {
		keyEnd, idStart, idEnd := m[1], m[2], m[3]
		id, err := strconv.ParseUint(string(text[idStart:idEnd]), 16, 64)
		if err != nil {
			continue
		}
		end := min(keyEnd+maxAttributesLen, len(text))
		if i+1 < len(keys) {
			nextKeyStart := keys[i+1][0]
			end = min(end, nextKeyStart)
		}
		value := attributes.Find(text[keyEnd:end])
		unescaped := bytes.ReplaceAll(value, []byte(`\`), nil)
		var a Attributes
		if err := json.Unmarshal(unescaped, &a); err == nil {
			out[id] = a
		}
	}
}
