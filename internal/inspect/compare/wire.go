package compare

import (
	"encoding/binary"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// To compare replicas, the MVCC records of each user key (keyRecords) are encoded in two ways:
//   - keyRecords.append encodes all of them. A store streams this form to the control host, where
//     keyReader decodes it.
//   - gcView.appendRequired leaves out the versions that GC may delete. This form is only hashed.
//     Equal replicas get equal hashes, even if only one of them has run GC.

func appendBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

// append appends a piece of a key. Numbers are uvarints, and bytes follow their length:
//
//	key | data | lock | n | n × (commit_ts, end in data) | m | m × (start_ts, value hash) | more
//
// data is the n write records, concatenated, the newest first. lock is the lock record, or empty.
// The m values are those in the default column family, of which only hashes are sent. more is 1 if
// another piece of the key follows.
func (k *keyRecords) append(dst, key []byte) []byte {
	dst = appendBytes(appendBytes(appendBytes(dst, key), k.data), k.lock)
	dst = binary.AppendUvarint(dst, uint64(len(k.versions)))
	for _, v := range k.versions {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(v.ts)), uint64(v.end))
	}
	dst = binary.AppendUvarint(dst, uint64(len(k.values)))
	for _, v := range k.values {
		dst = append(binary.AppendUvarint(dst, uint64(v.start)), v.sum[:]...)
	}
	return append(dst, byte(replicastate.Btoi(k.more)))
}

// maxVersions limits the versions and the values of one key, so that a bad stream cannot exhaust
// the memory. So many versions take about as many bytes as rpc.MaxAnswer.
const maxVersions = 1 << 25

// keyReader decodes the stream of askRecords, one key at a time.
type keyReader struct {
	in *cluster.Stream
	// err is the first error. After it, the reader reads no more.
	err error

	// key is the current key, and item has its records. next sets both. key is empty at the end of
	// each key range that was requested.
	key  []byte
	item keyRecords
	// merged counts the versions of item that mergePieces has taken.
	merged int
}

func (r *keyReader) readNumber() (n uint64) {
	if r.err == nil {
		n, r.err = r.in.Number()
	}
	return n
}

func (r *keyReader) readBytes(buf []byte, n uint64) []byte {
	if r.err == nil {
		buf, r.err = r.in.Bytes(buf, n)
	}
	return buf
}

// readField reads a length, and so many bytes into buf.
func (r *keyReader) readField(buf []byte) []byte { return r.readBytes(buf, r.readNumber()) }

// fail notes that the stream is malformed, unless there is an earlier error.
func (r *keyReader) fail(why string) {
	if r.err == nil {
		r.err = r.in.Malformed(why)
	}
}

// nextPiece reads the next piece of the current key.
func (r *keyReader) nextPiece() {
	key := string(r.key)
	if r.next() == nil && string(r.key) != key {
		r.fail("a key is incomplete")
	}
}

// next reads one piece of a key, in the form that keyRecords.append writes.
func (r *keyReader) next() error {
	if r.key = r.readField(r.key); len(r.key) == 0 {
		return r.err
	}
	k := &r.item
	k.reset()
	r.merged = 0
	k.data = r.readField(k.data)
	k.lock = r.readField(k.lock)
	numVersions := r.readNumber()
	if numVersions > maxVersions {
		r.fail("a key has too many versions")
	}
	previousEnd := uint64(0)
	for r.err == nil && len(k.versions) < int(numVersions) {
		ts := r.readNumber()
		end := r.readNumber()
		if end < previousEnd || end > uint64(len(k.data)) {
			r.fail("a version is outside of its key")
		}
		k.versions = append(k.versions, version{mvcc.TS(ts), int(end)})
		previousEnd = end
	}
	numValues := r.readNumber()
	if numValues > maxVersions {
		r.fail("a key has too many values")
	}
	for r.err == nil && len(k.values) < int(numValues) {
		k.values = append(k.values, value{start: mvcc.TS(r.readNumber())})
		sum := &k.values[len(k.values)-1].sum
		r.readBytes(sum[:], uint64(len(sum)))
	}
	k.more = r.readNumber() != 0
	return r.err
}

// gcView divides the versions of a key into required ones and garbage. All replicas at one log
// index must have the required ones: those after the safe point, and the one that a reader at the
// safe point finds. Each store deletes the others when it likes.
type gcView struct {
	*keyRecords
	safePoint mvcc.TS
	visible   int // the version that a reader at the safe point finds; -1: none
}

func (k *keyRecords) gcViewAt(safePoint mvcc.TS) gcView {
	return gcView{k, safePoint, k.findVisible(safePoint)}
}

func (k gcView) isRequired(i int) bool { return i == k.visible || k.versions[i].ts > k.safePoint }

// appendRequired appends a key with its required versions and its lock; nothing if it has neither.
func (k gcView) appendRequired(dst, key []byte) []byte {
	start := len(dst)
	appendValueHash := func(start mvcc.TS) {
		if sum, found := k.value(start); found {
			dst = append(dst, sum[:]...)
		}
	}
	for i, v := range k.versions {
		if !k.isRequired(i) {
			continue
		}
		dst = appendBytes(binary.AppendUvarint(dst, uint64(v.ts)), k.record(i))
		if w, err := mvcc.PeekWrite(k.record(i)); err == nil && w.NeedsDefault() {
			appendValueHash(w.StartTS)
		}
	}
	if len(k.lock) > 0 {
		const lockMarker = 0 // in the place of a version's timestamp
		dst = appendBytes(append(dst, lockMarker), k.lock)
		locks, _, _ := mvcc.ParseLocks(k.lock)
		for _, l := range locks {
			if l.NeedsDefault() {
				appendValueHash(l.StartTS)
			}
		}
	}
	if len(dst) == start {
		return dst
	}
	return appendBytes(dst, key)
}

// endsRequired tells whether no later piece of the key can have a required version.
func (k gcView) endsRequired() bool { return k.findNewest(k.safePoint, k.isChange) >= 0 }

// hasGarbage tells whether a key has a Put or a Delete that is not required. A Put without its long
// value counts, too: GC may have taken that value, but a wrong start_ts also looks like this.
func (k gcView) hasGarbage() bool {
	isGarbage := func(i int) bool { return !k.isRequired(i) && k.isPutOrDelete(i) }
	return k.findNewest(mvcc.MaxTS, isGarbage) >= 0
}
