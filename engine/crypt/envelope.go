package crypt

import (
	"crypto/cipher"
	"crypto/rand"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Envelope says how data that this tool keeps in a store is encrypted. It is stored beside that
// data, and not in the file dictionary, which may be damaged or lost.
type Envelope struct {
	KeyID  uint64 `json:"key_id,string"` // a data key of the store
	Method Method `json:"method"`
	IV     []byte `json:"iv"`
}

// NewEnvelope returns an envelope with the current data key of the store in dir. If encryption has
// been switched off, it takes another data key.
func NewEnvelope(fs fsys.FS, dir string) (*Envelope, error) {
	s, err := storeOf(fs, dir)
	if err != nil {
		return nil, err
	}
	keys, err := s.unlock()
	if err != nil {
		return nil, err
	}
	var e *Envelope
	for id, key := range keys.Keys {
		if m := Method(key.GetMethod()); m.Encrypted() && (e == nil || id == keys.CurrentKeyId) {
			e = &Envelope{KeyID: id, Method: m, IV: make([]byte, blockSize)}
			_, err = rand.Read(e.IV)
		}
	}
	if e == nil {
		return nil, errs.Unsupportedf(fs.PathJoin(dir, KeyDict), "it has no data key")
	}
	return e, err
}

// Stream returns the cipher that encrypts and decrypts the data. dir is the data directory, or a
// directory below it. The cipher notices no damage, so the data needs a checksum.
func (e *Envelope) Stream(fs fsys.FS, dir string) (cipher.Stream, error) {
	s, err := storeOf(fs, dir)
	if err != nil {
		return nil, err
	}
	key, err := s.dataKey(e.KeyID)
	if err != nil {
		return nil, err
	}
	block, err := Entry{Method: e.Method}.cipher(key)
	if err != nil || len(e.IV) != blockSize {
		return nil, errs.Corruptf(dir, 0, "data key %d does not match %s", e.KeyID, e.Method)
	}
	return cipher.NewCTR(block, e.IV), nil
}

// storeOf returns the encrypted store that dir belongs to.
func storeOf(fs fsys.FS, dir string) (*store, error) {
	if layer := fsys.Layer[*FS](fs); layer != nil {
		layer.mu.Lock()
		defer layer.mu.Unlock()
		if p, err := layer.locateDir(dir); err != nil || p.store != nil {
			return p.store, err
		}
	}
	return nil, &errs.Error{Class: errs.ErrUnsupported, Op: "find the data key for", Path: dir,
		Reason: "the file is encrypted, and this is not the store that it comes from",
		Advice: hint.Words("pass the file at its place in that store")}
}
