// Package masterkey finds the keys of stores with encryption at rest.
package masterkey

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Keys says where the master keys of encrypted stores are. The default is the file that
// TiKV's configuration names in security.encryption.
type Keys struct {
	Files   []string
	Command string // prints a key
	Config  string // configuration file of TiKV, instead of last_tikv.toml
	Far     bool   // the operator has named the files on another host
}

// Decrypt returns a file system in which encrypted stores look like others.
func (k *Keys) Decrypt(fs fsys.FS) fsys.FS {
	return crypt.New(fs, func(s crypt.Seal) ([][]byte, error) { return k.find(fs, s) })
}

// find returns the master keys to try on a store: those of Files and Command. If neither is set, it
// reads the current and the previous key file of TiKV's configuration. It first switches off core
// dumps for the process.
func (k *Keys) find(fs fsys.FS, s crypt.Seal) (keys [][]byte, err error) {
	// Whoever can read a core dump could read all data.
	if err := unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}); err != nil {
		return nil, fmt.Errorf("cannot switch core dumps off: %w", err)
	}
	for _, name := range k.Files {
		key, err := readKey(fs, name)
		if k.Far && errors.Is(err, os.ErrNotExist) {
			err = &errs.Error{Class: errs.ErrIO, Op: "read master key", Path: name,
				Reason: "this path is looked for on the host of the store", Err: syscall.ENOENT,
				Advice: hint.Words("specify a file on that host, or use --master-key-command")}
		}
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	if k.Command != "" {
		key, err := k.runCommand(s)
		return append(keys, key), err
	}
	if len(keys) > 0 {
		return keys, nil
	}
	return k.readConfiguredKeys(fs, s)
}

// readConfiguredKeys reads the current and the previous key file of TiKV's configuration, if
// they exist. It fails if there is none, or if a key management service has the master key.
func (k *Keys) readConfiguredKeys(fs fsys.FS, s crypt.Seal) (keys [][]byte, err error) {
	refuse := func(next, format string, args ...any) error {
		return &errs.Error{Class: errs.ErrUnsupported, Op: "open store", Path: s.Dir,
			Reason: "the store is encrypted, and " + fmt.Sprintf(format, args...),
			Advice: hint.Words(next)}
	}
	if s.Vendor != "" {
		return nil, refuse("name a command that prints the master key with --master-key-command: "+
			"see docs/runbooks/encrypted.md",
			"its master key is in the key management service of %s", s.Vendor)
	}
	const useKeyFile = "specify the file with the master key with --master-key-file"
	c, err := k.readConfig(fs, s.Dir)
	if err != nil {
		return nil, err
	}
	if c == nil || c.Encryption.MasterKeyPath == "" {
		return nil, refuse(useKeyFile, "TiKV's configuration names no master key")
	}
	for _, file := range []string{c.Encryption.MasterKeyPath, c.Encryption.PreviousKeyPath} {
		if there, err := fsys.Exists(fs, file); err != nil || !there {
			continue
		}
		key, err := readKey(fs, file)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, refuse(useKeyFile, "its master key %s is not there", c.Encryption.MasterKeyPath)
	}
	return keys, nil
}

// readConfig reads the file of --config, or else last_tikv.toml.
func (k *Keys) readConfig(fs fsys.FS, dir string) (*engine.Config, error) {
	if k.Config == "" {
		c, err := engine.LoadConfig(fs, dir)
		return c, err
	}
	return engine.ReadConfig(fs, k.Config)
}

// runCommand runs Command, and returns the key that it prints. The command finds the encrypted key
// of a key management service in its environment.
func (k *Keys) runCommand(s crypt.Seal) ([]byte, error) {
	c := exec.Command("/bin/sh", "-c", k.Command)
	c.Env = append(os.Environ(), "TIKV_DATA_DIR="+s.Dir, "TIKV_KMS_VENDOR="+s.Vendor,
		"TIKV_ENCRYPTED_KEY="+base64.StdEncoding.EncodeToString(s.Wrapped))
	var printed keyOutput
	c.Stdout, c.Stderr = &printed, os.Stderr
	err := c.Run()
	out := []byte(printed)
	// Too much output makes the command fail, too. Then judge the output, and not that failure.
	tooLong := len(out) > maxKeyFile
	if err != nil && !tooLong {
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "run --master-key-command", Err: err,
			Advice: hint.Words("run the command by hand: it must print the master key")}
	}
	key, ok := parseKey(out)
	if !ok {
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "run --master-key-command",
			Reason: describeBadKey(out),
			Advice: hint.Words("the command must print the key as hex, base64 or 32 bytes")}
	}
	return key, nil
}

// maxKeyFile is the size of the largest file with a key, in bytes.
const maxKeyFile = 64 << 10

// keyOutput has the output of a command. It ends the command after more than maxKeyFile bytes.
type keyOutput []byte

func (o *keyOutput) Write(b []byte) (int, error) {
	*o = append(*o, b...)
	if len(*o) > maxKeyFile {
		return 0, io.ErrShortWrite
	}
	return len(b), nil
}

func readKey(fs fsys.FS, name string) ([]byte, error) {
	b, err := fsys.ReadSupplied(fs, name, maxKeyFile)
	if err != nil {
		return nil, err
	}
	key, ok := parseKey(b)
	if !ok {
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "read master key", Path: name,
			Reason: describeBadKey(b),
			Advice: hint.Words("specify the file that security.encryption.master-key of TiKV's " +
				"configuration names")}
	}
	return key, nil
}

// describeBadKey says that b is no key. It does not quote b, which may be secret.
func describeBadKey(b []byte) string {
	err := fmt.Errorf("these %d bytes are no key of 256 bits", len(b))
	return fsys.WithHidden(bytes.TrimPrefix(b, []byte("\ufeff")), err).Error()
}

// parseKey reads a key of 32 bytes in one of three forms: the bytes themselves, hex as in TiKV's
// key files, or base64 as the tools of key management services print it.
func parseKey(b []byte) ([]byte, bool) {
	const size = 32
	if len(b) == size { // too short for a text, even if it begins with a byte order mark
		return b, true
	}
	r, err := fsys.DecodeText(bytes.NewReader(b))
	if err != nil {
		return nil, false
	}
	if b, err = io.ReadAll(io.LimitReader(r, maxKeyFile)); err != nil {
		return nil, false
	}
	text := strings.TrimSpace(string(b))
	if key, err := hex.DecodeString(text); err == nil && len(key) == size {
		return key, true
	}
	if key, err := base64.StdEncoding.DecodeString(text); err == nil && len(key) == size {
		return key, true
	}
	return nil, false
}
