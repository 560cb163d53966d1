package masterkey

import (
	"bytes"
	"encoding/base64"
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// A key management service decrypts the key that TiKV has stored. The command may print the result
// in any form that the tools of these services have. A core dump must not show it.
func TestKeyManagementService(t *testing.T) {
	key := bytes.Repeat([]byte{0xA7}, 32)
	seal := crypt.Seal{Dir: "/data/tikv", Vendor: "AWS", Wrapped: key}
	const decrypt = `test "$TIKV_KMS_VENDOR $TIKV_DATA_DIR" = "AWS /data/tikv" && ` +
		`echo "$TIKV_ENCRYPTED_KEY"`
	for name, command := range map[string]string{
		"base64": decrypt,
		"raw":    decrypt + " | base64 -d",
		"hex":    "echo " + strings.Repeat("a7", 32),
	} {
		k := &Keys{Command: command}
		got, err := k.find(memfs.New(vfs.NewMem()), seal)
		if err != nil || len(got) != 1 || !bytes.Equal(got[0], key) {
			t.Errorf("%s: %d keys, %v", name, len(got), err)
		}
	}
	var dumps unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_CORE, &dumps); err != nil || dumps.Cur != 0 {
		t.Errorf("core dumps may have %d bytes: %v", dumps.Cur, err)
	}
}

// Without a key, the error says where it is and what to type. It never shows what it took for one.
func TestNoKey(t *testing.T) {
	fs := memfs.New(vfs.NewMem())
	secret := base64.StdEncoding.EncodeToString([]byte("too short"))
	for _, c := range []struct {
		keys       Keys
		seal       crypt.Seal
		says, next string
	}{
		{Keys{}, crypt.Seal{Dir: "/", Vendor: "gcp"}, "service of gcp", "--master-key-command"},
		{Keys{}, crypt.Seal{Dir: "/"}, "names no master key", "--master-key-file"},
		{Keys{Command: "echo " + secret}, crypt.Seal{Dir: "/"}, "no key of 256 bits",
			"hex, base64"},
	} {
		_, err := c.keys.find(fs, c.seal)
		if err == nil || !strings.Contains(err.Error(), c.says) ||
			!strings.Contains(errs.Next(err), c.next) || strings.Contains(err.Error(), secret) ||
			!errors.Is(err, errs.ErrUnsupported) && !errors.Is(err, errs.ErrUsage) {
			t.Errorf("%v\nnext: %s", err, errs.Next(err))
		}
	}
}
