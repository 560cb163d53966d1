package describe

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

func randomBytes(r *rand.Rand, n int) []byte {
	const tricky = "\x00\x01\x80\xFF\\\"'\n\a 0179:=,[]()x"
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32())
		if r.IntN(2) == 0 {
			b[i] = tricky[r.IntN(len(tricky))]
		}
	}
	return b
}

func randomTiDBKey(r *rand.Rand) []byte {
	table := appendInt([]byte{'t'}, 1+r.Int64N(1<<r.IntN(48)))
	number := func() []byte { return appendInt(nil, int64(r.Uint64())>>r.IntN(64)) }
	word := func() []byte { return mvcc.EncodeBytes(nil, randomBytes(r, 1+r.IntN(12))) }
	meta := func(kind uint64) []byte {
		return binary.BigEndian.AppendUint64(mvcc.EncodeBytes([]byte("m"), []byte("DB:2")), kind)
	}
	keys := [][]byte{table,
		slices.Concat(table, []byte("_r"), number()),
		slices.Concat(table, []byte("_r"), number(), []byte{0}), // a boundary after a row
		slices.Concat(table, []byte("_r\x03"), number()),
		slices.Concat(table, []byte("_r\x01"), word()),
		slices.Concat(appendInt(append(slices.Clip(table), "_i"...), 1+r.Int64N(9)), []byte{1},
			word()),
		meta('s'), meta('H'), append(meta('l'), number()...), append(meta('h'), word()...)}
	key := keys[r.IntN(len(keys))]
	if r.IntN(4) == 0 {
		key = append([]byte{'x', 0, 0, byte(r.Uint32())}, key...)
	}
	return key
}

// quoteAsProtobuf prints a key as protobuf's text format and tikv-ctl do.
func quoteAsProtobuf(key []byte) string {
	var b []byte
	for _, c := range key {
		switch {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c < ' ' || c > '~':
			b = fmt.Appendf(b, `\%03o`, c)
		default:
			b = append(b, c)
		}
	}
	return `"` + string(b) + `"`
}

func printInEachForm(key []byte) []string {
	quoted := quoteAsProtobuf(key)
	logged := trimQuotes(strconv.Quote(quoted))
	return []string{fmt.Sprintf("%x", key), fmt.Sprintf("0x%X", key), fmt.Sprintf("‹%X›", key),
		fmt.Sprintf(`"%X"`, key), fmt.Sprintf("%q", key), fmt.Sprint(key), fmt.Sprintf("%#v", key),
		strings.ReplaceAll(fmt.Sprint(key), " ", ", "), base64.StdEncoding.EncodeToString(key),
		quoted, logged, strconv.Quote(trimQuotes(quoted))}
}

func TestPrintedKeysComeBack(t *testing.T) {
	fields := []string{"%s", "originalKey=%s,", "key:%s", "primary_lock: %s", `["start key"=%s]`,
		`"end_key": %s,`, "[key=Some(%s)]"}
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		user := randomTiDBKey(r)
		stored := mvcc.DataKey(user, mvcc.TS(471501380000000000+r.Int64N(1<<40)))
		texts := []string{mvcc.DescribeUserKey(user).String()}
		for _, key := range [][]byte{user, mvcc.EncodeBytes(nil, user), stored[1:], stored} {
			for _, form := range printInEachForm(key) {
				texts = append(texts, fmt.Sprintf(fields[r.IntN(len(fields))], form))
			}
		}
		for _, pasted := range texts {
			if got, err := ParseUserKey(pasted); err != nil || !bytes.Equal(got, user) {
				t.Fatalf("seed %d: %s is read as %X, %v; want %X", seed, pasted, got, err, user)
			}
		}
	}
}

func TestPrintedRawKeysComeBack(t *testing.T) {
	for seed := range uint64(20000) {
		r := rand.New(rand.NewPCG(seed, 0))
		prefixes := []string{"", "user", "r\x00\x00\x01", "x\x00\x00\x01"}
		key := append([]byte(prefixes[r.IntN(len(prefixes))]), randomBytes(r, 1+r.IntN(10))...)
		pasted := mvcc.DescribeUserKey(key).String()
		if got, err := ParseKey(pasted); err != nil || !bytes.Equal(got, key) {
			t.Fatalf("seed %d: %s is read as %X, %v; want %X", seed, pasted, got, err, key)
		}
	}
}
