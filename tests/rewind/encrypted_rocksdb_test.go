//go:build rocksdb

package rewind_test

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/hex"
	"os/exec"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/kvproto/pkg/encryptionpb"

	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	oracle "github.com/tikv-repair/tikv-repair/tests/oracle/rocksdb"
)

// OpenSSL decrypts every file of a rewound store by what the dictionaries say, and real RocksDB
// reads the result.
func TestOpenSSLDecryptsRewoundStores(t *testing.T) {
	oracle.Available(t, oracle.V8_10)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const name = "v857-encrypted-sm4"
	mem, ts := fixtures.Mem(t, name), named(t, name)[0]
	reset(t, fixtures.Disk(mem), dataDir, to(ts))
	raw := memfs.New(mem)

	text, err := fsys.ReadFile(raw, "/master.key", fsys.LargeFile)
	must(err)
	master, err := hex.DecodeString(strings.TrimSpace(string(text)))
	must(err)
	b, err := fsys.ReadFile(raw, dataDir+"/key.dict", fsys.LargeFile)
	must(err)
	var sealed encryptionpb.EncryptedContent
	must(sealed.Unmarshal(b[16:]))
	block, err := aes.NewCipher(master)
	must(err)
	gcm, err := cipher.NewGCM(block)
	must(err)
	plain, err := gcm.Open(nil, sealed.Metadata["iv"],
		append(sealed.Content, sealed.Metadata["aes_gcm_tag"]...), nil)
	must(err)
	var keys encryptionpb.KeyDictionary
	must(keys.Unmarshal(plain))

	dict, err := crypt.Load(raw, dataDir)
	must(err)
	decrypted := map[crypt.Method]int{}
	must(fsys.Walk(raw, dataDir+"/db", func(file string, _ vfs.FileInfo) {
		// The dictionary names the directory of the time when TiKV ran.
		e, ok := dict.Get("/tmp/fx857/w/" + name + "/tikv0" + strings.TrimPrefix(file, dataDir))
		if !ok {
			return
		}
		in, err := fsys.ReadFile(raw, file, fsys.LargeFile)
		must(err)
		c := exec.Command("openssl", "enc", "-d",
			"-"+strings.Replace(e.Method.String(), "aes", "aes-", 1), "-nopad",
			"-K", hex.EncodeToString(keys.Keys[e.KeyID].Key), "-iv", hex.EncodeToString(e.IV))
		c.Stdin = bytes.NewReader(in)
		out, err := c.Output()
		if err != nil {
			t.Fatalf("%s: %v: %s", file, err, err.(*exec.ExitError).Stderr)
		}
		must(fsys.WriteFileSync(raw, file, out, ""))
		decrypted[e.Method]++
	}))
	t.Logf("decrypted: %v", decrypted)
	if decrypted[crypt.SM4CTR] < 4 {
		t.Error("the rewind has written no encrypted file")
	}
	must(raw.Remove(dataDir + "/file.dict"))
	must(raw.Remove(dataDir + "/key.dict"))
	judge(t, mem, ts, oracle.V8_10)
}
