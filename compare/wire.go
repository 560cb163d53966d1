package compare

import (
	"encoding/binary"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

func appendBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

// append appends a key with all its records. Numbers are uvarints, and bytes follow their length:
//
//	key | data | lock | n | n × (commit_ts, end in data) | m | m × (start_ts, hash of the value)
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
	return dst
}

// maxVersions of one key take about as much memory as ask.MaxAnswer.
const maxVersions = 1 << 25

// keyReader decodes the stream of askRecords, one key at a time.
type keyReader struct {
	in *cluster.Stream
	// err is the first error. After it, the reader reads no more.
	err error

	// key is the current key, and item has its records. next sets both. key is empty at the end of
	// an area.
	key  []byte
	item keyRecords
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

// check fails the reader unless ok is true, and tells whether it can go on.
func (r *keyReader) check(ok bool, why string) bool {
	if r.err == nil && !ok {
		r.err = r.in.Malformed(why)
	}
	return r.err == nil
}

// next reads one key, in the form that keyRecords.append writes.
func (r *keyReader) next() error {
	if r.key = r.readBytes(r.key, r.readNumber()); len(r.key) == 0 {
		return r.err
	}
	k := &r.item
	k.data, k.lock = r.readBytes(k.data, r.readNumber()), r.readBytes(k.lock, r.readNumber())
	k.versions, k.values = k.versions[:0], k.values[:0]
	n, from := r.readNumber(), uint64(0)
	for r.check(n <= maxVersions, "a key has too many versions") && len(k.versions) < int(n) {
		ts, end := r.readNumber(), r.readNumber()
		r.check(from <= end && end <= uint64(len(k.data)), "a version is outside of its key")
		k.versions, from = append(k.versions, version{mvcc.TS(ts), int(end)}), end
	}
	n = r.readNumber()
	for r.check(n <= maxVersions, "a key has too many values") && len(k.values) < int(n) {
		k.values = append(k.values, value{start: mvcc.TS(r.readNumber())})
		sum := &k.values[len(k.values)-1].sum
		r.readBytes(sum[:], uint64(len(sum)))
	}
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
	withValue := func(start mvcc.TS) {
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
			withValue(w.StartTS)
		}
	}
	if len(k.lock) > 0 {
		dst = appendBytes(append(dst, 0), k.lock)
		locks, _, _ := mvcc.ParseLocks(k.lock)
		for _, l := range locks {
			if l.NeedsDefault() {
				withValue(l.StartTS)
			}
		}
	}
	if len(dst) == start {
		return dst
	}
	return appendBytes(dst, key)
}

// hasGarbage tells whether a key has a Put or a Delete that is not required.
func (k gcView) hasGarbage() bool {
	for i := range k.versions {
		if !k.isRequired(i) && k.commitText(i) != abstains {
			return true
		}
	}
	return false
}
