package crypt

import (
	"crypto/aes"
	"crypto/cipher"
	"errors"

	"github.com/pingcap/kvproto/pkg/encryptionpb"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// KeyDict is the name of the key dictionary inside the data directory. It has the data keys, sealed
// with the master key.
const KeyDict = "key.dict"

// Seal says which master key has sealed a key dictionary.
type Seal struct {
	Dir string // data directory
	// Vendor of the key management service, such as "AWS", and the master key as the service has
	// encrypted it. Both are empty if the master key is in a file.
	Vendor  string
	Wrapped []byte
}

// Keys returns the master keys that may open a key dictionary.
type Keys func(Seal) ([][]byte, error)

// keyring has the data keys of a store.
type keyring struct {
	*encryptionpb.KeyDictionary
	// damage is set by loadKeys if key.dict has one wrong byte. corrected is then the right
	// content. mendKeys writes it, and clears damage.
	damage    error
	corrected []byte
}

// TryKeys tries to open the key dictionary of a store with other master keys than those of fs.
func TryKeys(fs fsys.FS, dir string, keys Keys) error {
	_, err := loadKeys(fs, dir, keys)
	return err
}

// loadKeys decrypts the key dictionary of a store (tikv/tikv master
// components/encryption/src/master_key/mem.rs, kms.rs).
func loadKeys(fs fsys.FS, dir string, keys Keys) (*keyring, error) {
	name := fs.PathJoin(dir, KeyDict)
	if there, err := fsys.Exists(fs, name); err != nil {
		return nil, err
	} else if !there {
		return nil, &errs.Error{Class: errs.ErrCorrupt, Op: "open", Path: name,
			Reason: "the file is missing, and without it nobody can read the encrypted files",
			Advice: hint.Words(restoreAdvice)}
	}
	b, err := fsys.ReadFile(fs, name, fsys.MediumFile)
	if err != nil {
		return nil, err
	}
	dict, err := readKeys(name, b, Seal{Dir: dir}, keys)
	if err == nil {
		return &keyring{KeyDictionary: dict}, nil
	}
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || !errors.Is(err, errs.ErrCorrupt) {
		return nil, err
	}
	// The file is damaged. It is still usable if only one byte is wrong.
	if corrected := correctOneByte(b); corrected != nil {
		if dict, err := readKeys(name, corrected, Seal{Dir: dir}, keys); err == nil {
			return &keyring{dict, errs.Corruptf(name, 0, "%s; one byte is wrong, and its "+
				"right value follows from the checksum", errs.Reason(e)), corrected}, nil
		}
	}
	e.Advice = hint.Words(restoreAdvice) // e is a part of err
	return nil, err
}

// readKeys decodes b, the content of key.dict. If it is sealed, it asks keys for the master key.
func readKeys(name string, b []byte, seal Seal, keys Keys) (*encryptionpb.KeyDictionary, error) {
	_, content, rest, err := parseHeader(name, b)
	if err != nil {
		return nil, err
	}
	if len(rest) > 0 {
		return nil, errs.Corruptf(name, int64(len(b)-len(rest)), "%d bytes follow the content",
			len(rest))
	}
	var sealed encryptionpb.EncryptedContent
	if err := sealed.Unmarshal(content); err != nil {
		return nil, errs.Corruptf(name, headerSize, "EncryptedContent does not decode: %v", err)
	}
	plain := sealed.Content
	switch method := string(sealed.Metadata["method"]); method {
	case "plaintext":
	case "aes256-gcm":
		seal.Vendor = string(sealed.Metadata["kms_vendor"])
		seal.Wrapped = sealed.Metadata["kms_ciphertext_key"]
		candidates, err := keys(seal)
		if err != nil {
			return nil, err
		}
		if plain = unseal(&sealed, candidates); plain == nil {
			return nil, &errs.Error{Class: errs.ErrUnsupported, Op: "decrypt", Path: name,
				Reason: "this is not the master key of the store, or the file is damaged",
				Advice: hint.Words("specify the right key with --master-key-file or " +
					"--master-key-command")}
		}
	default:
		return nil, errs.Unsupportedf(name, "it is sealed with %q; aes256-gcm is known", method)
	}
	dict := new(encryptionpb.KeyDictionary)
	if err := dict.Unmarshal(plain); err != nil {
		return nil, errs.Corruptf(name, headerSize, "KeyDictionary does not decode")
	}
	return dict, nil
}

// restoreAdvice is the next step for a store without a good dictionary.
const restoreAdvice = "restore the file from a copy of this store"

// unseal decrypts the content with the first master key that fits. It returns nil if none does.
func unseal(sealed *encryptionpb.EncryptedContent, keys [][]byte) []byte {
	text := append(append([]byte{}, sealed.Content...), sealed.Metadata["aes_gcm_tag"]...)
	iv := sealed.Metadata["iv"]
	for _, key := range keys {
		block, err := aes.NewCipher(key)
		if err != nil {
			continue
		}
		gcm, err := cipher.NewGCM(block)
		if err != nil || len(iv) != gcm.NonceSize() {
			continue
		}
		if plain, err := gcm.Open([]byte{}, iv, text, nil); err == nil {
			return plain
		}
	}
	return nil
}
