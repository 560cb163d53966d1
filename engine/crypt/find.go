package crypt

import (
	"bytes"
	"cmp"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// This file recovers lost entries of file.dict. An entry names the data key of a file, and its
// initial counter (IV). The data keys survive in key.dict, and are few enough to try all.
//
// The IV follows from one block of known plaintext, such as a magic number: in counter mode,
// ciphertext XOR plaintext is the encrypted counter of that block. A signature lists such plaintext
// for one kind of file.

// findKeys finds the keys of encrypted files that the dictionary does not have, or has wrongly: a
// crash or damage can take their entries. It changes the dictionary in memory, and describes the
// damage in Dict.Damage. The next write of the store repairs the dictionary on the disk.
func (s *store) findKeys() error {
	dictDamaged := s.dict.Damage != nil
	if !dictDamaged {
		// If encryption is off, an odd file is no reason to ask for a master key.
		if some, err := s.hasEncryptedFile(); err != nil || !some {
			return err
		}
	}
	files, err := s.listUndecryptable(dictDamaged)
	if err != nil || len(files) == 0 {
		return err
	}
	keys, err := s.unlock()
	if err != nil {
		return err
	}
	// Any data key of the store may be that of a file.
	x := &finder{store: s}
	for id, k := range keys.Keys {
		e := Entry{KeyID: id, Method: Method(k.Method)}
		if block, err := e.cipher(k.Key); err == nil {
			x.keys = append(x.keys, candidate{e, k.Key, k.CreationTime, block})
		}
	}
	slices.SortFunc(x.keys, func(a, b candidate) int { // most files have the newest key
		return cmp.Or(cmp.Compare(b.created, a.created), cmp.Compare(b.KeyID, a.KeyID))
	})
	// Some kinds of files have no fixed bytes. Their plaintext must be guessed from hints: strings
	// that other files of the store contain. So recover the keys of those other files first.
	var unhinted, hinted []resolvedPath
	for _, f := range files {
		if signatureOf(f.name, &hints{}).hinted {
			hinted = append(hinted, f)
		} else {
			unhinted = append(unhinted, f)
		}
	}
	files = append(unhinted, hinted...)
	found, lost := 0, []string{}
	for _, f := range files {
		e, err := x.find(f)
		if err != nil {
			return err
		}
		s.mu.Lock()
		// A key counts as lost only if the file has no entry at all, and the dictionary is damaged.
		_, hasEntry := s.dict.files[f.name]
		if e != nil {
			s.dict.put(f.name, e)
			found++
		} else if !hasEntry && dictDamaged {
			lost = append(lost, path.Base(f.name))
		}
		s.mu.Unlock()
	}
	s.keysLost = len(lost) > 0
	s.describeDamage(found, lost)
	return nil
}

// describeDamage adds the result of findKeys to Dict.Damage: how many keys it has found, and the
// names of the files whose keys are lost.
func (s *store) describeDamage(found int, lost []string) {
	what := ""
	if e, ok := errors.AsType[*errs.Error](s.dict.Damage); ok {
		what = errs.Reason(e) + "; "
	}
	if what == "" && found == 0 {
		return
	}
	if found == 1 {
		what += "it is missing the key of 1 encrypted file, which was found again from the file"
	} else {
		what += fmt.Sprintf("it is missing the keys of %d encrypted files, which were found "+
			"again from the files", found)
	}
	if len(lost) > 0 {
		what += ", but not those of " + humanize.List(lost, 3)
	}
	s.dict.Damage = errs.Corruptf(s.dict.Path, 0, "%s", what)
}

// hasEncryptedFile tells whether there is an encrypted file.
func (s *store) hasEncryptedFile() (bool, error) {
	s.mu.Lock()
	files := maps.Clone(s.dict.files)
	s.mu.Unlock()
	for name, e := range files {
		if e.Method.Encrypted() {
			if there, err := fsys.Exists(s.fs, s.currentPath(name)); err != nil || there {
				return there, err
			}
		}
	}
	return false, nil
}

// listUndecryptable lists the files that are not plaintext, and that the dictionary cannot decrypt.
// Files with an entry are tested only if dictDamaged is set. If such a file proves to be plaintext,
// its entry is removed in memory.
func (s *store) listUndecryptable(dictDamaged bool) (out []resolvedPath, err error) {
	// look adds one file to out, if it cannot be decrypted. p.path is its path today, and p.name
	// its path in the dictionary. They differ if the store has moved. sig is nil for an unknown
	// kind of file.
	look := func(p resolvedPath, size int64) error {
		sig, e := signatureOf(p.name, &hints{}), s.entry(p.name)
		// RocksDB can do without IDENTITY, and a crash can bring files of deleted undo files back.
		optional := path.Base(p.name) == "IDENTITY" || strings.HasPrefix(p.name, s.home+undoRoot)
		needsTest := dictDamaged || (e == nil && !optional)
		if !needsTest || !isEncryptable(p.path) || size == 0 || sig == nil {
			return nil
		}
		f, err := s.fs.Open(p.path)
		if err != nil {
			return errs.IO("open", p.path, err)
		}
		defer f.Close()
		// Test whether the content looks like this kind of file: as stored, and decrypted with its
		// entry.
		plain := sig.fits(f, size)
		if e != nil && e.Method.Encrypted() {
			keys, err := s.unlock()
			if err != nil {
				return err
			}
			if k := keys.Keys[e.KeyID]; k != nil {
				if f, err := newFile(f, *e, k.Key); err == nil && sig.fits(f, size) {
					return nil
				}
			}
		}
		if plain { // TiKV reads a file without an entry as plaintext
			s.mu.Lock()
			s.dict.put(p.name, nil)
			s.mu.Unlock()
			return nil
		}
		out = append(out, p)
		return nil
	}
	// walk looks at the files below dir, which the dictionary calls name. err keeps the first
	// error.
	walk := func(dir, name string) {
		walkErr := fsys.Walk(s.fs, dir, func(file string, st vfs.FileInfo) {
			if err == nil {
				err = look(resolvedPath{path: file, name: name + strings.TrimPrefix(file, dir)},
					st.Size())
			}
		})
		err = cmp.Or(err, walkErr)
	}
	walk(s.dir, s.home)
	for _, part := range slices.Sorted(maps.Keys(s.outsideDirs)) {
		walk(part, part)
	}
	return out, err
}

// candidate is a data key of key.dict that may have encrypted a file. Its Entry has no IV.
type candidate struct {
	Entry
	key     []byte
	created uint64
	cipher.Block
}

// finder recovers the dictionary entries of files, one trial for each file.
type finder struct {
	*store
	// keys are the usable data keys, the newest first. findKeys sets them.
	keys []candidate
	// hints is nil until the first signature needs it. Then collectHints sets it.
	hints *hints
}

// hints are guesses of plaintext for files without fixed bytes: write-ahead logs and IDENTITY.
type hints struct {
	frequent   []string // keys and values, of blockSize bytes
	identities []string // ids of its database
}

// find returns the entry of a file, or nil if no key fits.
func (x *finder) find(p resolvedPath) (*Entry, error) {
	sig := signatureOf(p.name, &hints{})
	if sig.hinted {
		if x.hints == nil {
			x.collectHints()
		}
		sig = signatureOf(p.name, x.hints)
	}
	f, err := x.fs.Open(p.path)
	if err != nil {
		return nil, errs.IO("open", p.path, err)
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, errs.IO("stat", p.path, err)
	}
	const searched = 64 << 10 // bytes in which to look for signature.inside
	begin := make([]byte, min(st.Size(), searched))
	if err := fsys.ReadFullAt(f, p.path, begin, 0); err != nil || len(begin) < blockSize {
		return nil, err
	}
	t := &trial{signature: sig, f: f, size: st.Size(), prefix: begin, keys: x.keys}
	if ok := t.find(); !ok {
		return nil, nil
	}
	return &t.found, nil
}

// trial looks for the key and the initial counter of a file.
type trial struct {
	*signature
	f    vfs.File
	size int64
	// prefix has the first bytes of f, still encrypted.
	prefix []byte
	keys   []candidate
	// found is the entry that tryKey has tested last. It is the result once find returns true.
	found Entry

	// iv and first are scratch space of tryKey: the initial counter, and the decrypted first block.
	iv, first [blockSize]byte
}

// find tries each known plaintext of the signature: at the start of the file, at its end, and then
// in every block of prefix. It tells whether it has found the entry.
func (t *trial) find() bool {
	if t.head != "" && t.tryAllKeys(0, t.prefix, t.head) {
		return true
	}
	// t.ends are the possible endings of the file. Each is long enough to cover the last complete
	// cipher block, and the bytes after that block.
	last := t.size/blockSize - 1
	for _, end := range t.ends {
		var b [blockSize]byte
		if n, _ := t.f.ReadAt(b[:], last*blockSize); n < len(b) {
			break
		}
		fromLastBlock := int(t.size - last*blockSize) // bytes from b to the end of the file
		if t.tryAllKeys(last, b[:], end[len(end)-fromLastBlock:]) {
			return true
		}
	}
	// The strings of t.inside may be at any offset. So try each block of the file against each
	// block-sized substring.
	for at := 0; at+blockSize <= len(t.prefix) && len(t.inside) > 0; at += blockSize {
		b := t.prefix[at : at+blockSize]
		if isZero(b) {
			continue
		}
		for _, s := range t.inside {
			for ; len(s) >= blockSize; s = s[1:] {
				if t.tryAllKeys(int64(at/blockSize), b, s) {
					return true
				}
			}
		}
	}
	return false
}

// tryAllKeys calls tryKey with each data key, until one fits.
func (t *trial) tryAllKeys(blockNo int64, ciphertext []byte, plaintext string) bool {
	for i := range t.keys {
		if t.tryKey(&t.keys[i], blockNo, ciphertext, plaintext) {
			return true
		}
	}
	return false
}

// tryKey tests one guess: block number blockNo of the file is plaintext, encrypted with key to
// ciphertext. In counter mode, ciphertext = plaintext XOR Encrypt(IV + blockNo). So:
//
//	IV = Decrypt(ciphertext XOR plaintext) - blockNo
//
// A wrong guess gives an IV, too. So tryKey decrypts more of the file with this IV, and tells
// whether the content is valid for this kind of file.
func (t *trial) tryKey(key *candidate, blockNo int64, ciphertext []byte, plaintext string) bool {
	for i := range t.iv {
		t.iv[i] = ciphertext[i] ^ plaintext[i]
	}
	key.Decrypt(t.iv[:], t.iv[:])
	// Subtract blockNo from the 128-bit counter.
	high, low := binary.BigEndian.Uint64(t.iv[:]), binary.BigEndian.Uint64(t.iv[8:])
	if low < uint64(blockNo) {
		high--
	}
	binary.BigEndian.PutUint64(t.iv[:], high)
	binary.BigEndian.PutUint64(t.iv[8:], low-uint64(blockNo))
	// begins is a quick test of the first block. If it fails, the full test is not needed.
	if t.begins != nil {
		key.Encrypt(t.first[:], t.iv[:])
		for i := range t.first {
			t.first[i] ^= t.prefix[i]
		}
		if !t.begins(t.first[:]) {
			return false
		}
	}
	t.found = key.Entry
	t.found.IV = t.iv[:]
	plain, err := newFile(t.f, t.found, key.key)
	return err == nil && t.fits(plain, t.size)
}

const (
	sampleBytes    = 1 << 20 // bytes of plaintext to count strings in
	maxFrequent    = 256     // strings to keep as hints
	minOccurrences = 4       // of a string that is kept
)

// collectHints reads plaintext of files whose keys are known. A write-ahead log has the same keys
// and values as the raft logs and the SSTs, so their most frequent strings are in it, too.
func (x *finder) collectHints() {
	x.hints = &hints{}
	count := map[[blockSize]byte]int{}
	left := sampleBytes
	var names []string
	_ = fsys.Walk(x.fs, x.dir, func(name string, _ vfs.FileInfo) { names = append(names, name) })
	for _, ext := range []string{".raftlog", ".sst"} {
		for _, name := range slices.Backward(names) {
			if path.Ext(name) != ext || left <= 0 {
				continue
			}
			begin, end := x.readEnds(name, left)
			left -= len(begin)
			// Count each string of one cipher block, unless it looks like a run of one byte.
			for at := 0; at+blockSize <= len(begin); at++ {
				if b := begin[at:]; b[0] != b[1] || b[1] != b[2] || b[2] != b[15] {
					count[[blockSize]byte(b)]++
				}
			}
			const id = ".db.identity" // a property of each SST
			if at := bytes.Index(end, []byte(id)); at >= 0 && at+len(id)+identitySize <= len(end) {
				uuid := string(end[at+len(id):][:identitySize])
				if !slices.Contains(x.hints.identities, uuid) {
					x.hints.identities = append(x.hints.identities, uuid)
				}
			}
		}
	}
	maps.DeleteFunc(count, func(_ [blockSize]byte, n int) bool { return n < minOccurrences })
	texts := slices.SortedFunc(maps.Keys(count), func(a, b [blockSize]byte) int {
		return cmp.Or(cmp.Compare(count[b], count[a]), bytes.Compare(a[:], b[:]))
	})
	for _, t := range texts[:min(len(texts), maxFrequent)] {
		x.hints.frequent = append(x.hints.frequent, string(t[:]))
	}
}

// readEnds returns the first bytes of a file and its last ones; nil if the file cannot be read.
func (x *finder) readEnds(name string, most int) (begin, end []byte) {
	p := resolvedPath{store: x.store, path: name, name: x.home + strings.TrimPrefix(name, x.dir)}
	f, err := p.wrapFile(x.fs.Open(name))
	if err != nil {
		return nil, nil
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil || st.Size() == 0 {
		return nil, nil
	}
	begin = make([]byte, min(st.Size(), int64(most), sampleBytes/4))
	end = make([]byte, min(st.Size(), 16<<10))
	if fsys.ReadFullAt(f, name, begin, 0) != nil ||
		fsys.ReadFullAt(f, name, end, st.Size()-int64(len(end))) != nil {
		return nil, nil
	}
	return bytes.TrimRight(begin, "\x00"), end
}
