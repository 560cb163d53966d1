package replicastate

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
)

// Fingerprint is the first half of a SHA-256 of the bytes that a decision was made from. Its text
// is lower-case hex. The zero value means that there are no bytes; its text is "".
type Fingerprint [16]byte

// FingerprintOf hashes parts in their order. A nil part and an empty part give different hashes; so
// do two parts and their concatenation.
func FingerprintOf(parts ...[]byte) Fingerprint {
	h := sha256.New()
	for _, p := range parts {
		n := uint64(len(p)) + 1
		if p == nil {
			n = 0
		}
		h.Write(binary.BigEndian.AppendUint64(nil, n))
		h.Write(p)
	}
	return Fingerprint(h.Sum(nil)[:16])
}

func (f Fingerprint) String() string {
	if f == (Fingerprint{}) {
		return ""
	}
	return hex.EncodeToString(f[:])
}

// MarshalText returns String.
func (f Fingerprint) MarshalText() ([]byte, error) { return []byte(f.String()), nil }

// UnmarshalText parses the output of MarshalText.
func (f *Fingerprint) UnmarshalText(b []byte) error {
	*f = Fingerprint{}
	if len(b) == 0 {
		return nil
	}
	if hex.DecodedLen(len(b)) != len(f) {
		return fmt.Errorf("fingerprint %q has not %d bytes", b, len(f))
	}
	_, err := hex.Decode(f[:], b)
	return err
}

// RegionFingerprint returns the fingerprint of one peer. It covers its region record, raft state
// and apply state (nil: no record), and the first and last index of the stored log (0, 0: no log).
func RegionFingerprint(region, raft, apply []byte, first, last uint64) Fingerprint {
	bounds := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, first), last)
	return FingerprintOf(region, raft, apply, bounds)
}
