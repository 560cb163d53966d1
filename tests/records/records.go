// Package records encodes the records of TiKV that the program only reads.
package records

import (
	"encoding/binary"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Lock returns the record as TiKV writes it: the exact inverse of mvcc.ParseLock for every record
// that TiKV wrote.
func Lock(l mvcc.Lock) []byte {
	dst := appendCompact([]byte{l.Type}, l.Primary)
	dst = binary.AppendUvarint(dst, uint64(l.StartTS))
	if l.NoTTL {
		return dst
	}
	dst = binary.AppendUvarint(dst, l.TTL)
	if l.HasShortValue {
		dst = append(append(dst, 'v', byte(len(l.ShortValue))), l.ShortValue...)
	}
	dst = appendTagged(dst, 'f', uint64(l.ForUpdateTS))
	dst = appendTagged(dst, 't', l.TxnSize)
	dst = appendTagged(dst, 'c', uint64(l.MinCommitTS))
	if l.AsyncCommit {
		dst = binary.AppendUvarint(append(dst, 'a'), uint64(len(l.Secondaries)))
		for _, k := range l.Secondaries {
			dst = appendCompact(dst, k)
		}
	}
	if len(l.RollbackTS) > 0 {
		dst = binary.AppendUvarint(append(dst, 'r'), uint64(len(l.RollbackTS)))
		for _, ts := range l.RollbackTS {
			dst = binary.BigEndian.AppendUint64(dst, uint64(ts))
		}
	}
	if c := l.LastChange; c.Known() {
		dst = binary.BigEndian.AppendUint64(append(dst, 'l'), uint64(c.TS))
		dst = binary.AppendUvarint(dst, c.Versions)
	}
	if l.TxnSource != 0 {
		dst = binary.AppendUvarint(append(dst, 's'), l.TxnSource)
	}
	if l.LockedWithConflict {
		dst = append(dst, 'F')
	}
	dst = appendTagged(dst, 'g', l.Generation)
	return append(dst, l.Tail...)
}

func appendTagged(dst []byte, tag byte, v uint64) []byte {
	if v == 0 {
		return dst
	}
	return binary.BigEndian.AppendUint64(append(dst, tag), v)
}

func appendCompact(dst, b []byte) []byte {
	return append(binary.AppendVarint(dst, int64(len(b))), b...)
}

// AppendRawV2 is the inverse of mvcc.ParseRawV2.
func AppendRawV2(dst, val []byte, expire uint64, deleted bool) []byte {
	const rawFlagExpire, rawFlagDelete = 1, 2
	dst = append(dst, val...)
	var flags byte
	if expire != 0 {
		dst = binary.BigEndian.AppendUint64(dst, expire)
		flags |= rawFlagExpire
	}
	if deleted {
		flags |= rawFlagDelete
	}
	return append(dst, flags)
}
