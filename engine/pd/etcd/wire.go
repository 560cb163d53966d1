package etcd

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// eachField calls fn for each field of a protobuf message: number has the value of an integer,
// content that of bytes, text and messages, not copied.
func eachField(b []byte, fn func(n protowire.Number, number uint64, content []byte)) error {
	for len(b) > 0 {
		n, t, size := protowire.ConsumeTag(b)
		if size < 0 {
			return fmt.Errorf("protobuf: %w", protowire.ParseError(size))
		}
		b = b[size:]
		var number uint64
		var content []byte
		switch t {
		case protowire.VarintType:
			number, size = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			content, size = protowire.ConsumeBytes(b)
		default:
			size = protowire.ConsumeFieldValue(n, t, b)
		}
		if size < 0 {
			return fmt.Errorf("protobuf: field %d: %w", n, protowire.ParseError(size))
		}
		fn(n, number, content)
		b = b[size:]
	}
	return nil
}

// decodeKeyValue decodes mvccpb.KeyValue (etcd v3.5.15 api/mvccpb/kv.proto): 1 key bytes, 2
// create_revision i64, 3 mod_revision i64, 4 version i64, 5 value bytes, 6 lease i64. Key and Value
// are parts of b.
func decodeKeyValue(b []byte) (kv KV, err error) {
	err = eachField(b, func(n protowire.Number, number uint64, content []byte) {
		switch n {
		case 1:
			kv.Key = content
		case 2:
			kv.Create = int64(number)
		case 3:
			kv.Mod = int64(number)
		case 4:
			kv.Version = int64(number)
		case 5:
			kv.Value = content
		case 6:
			kv.Lease = int64(number)
		}
	})
	return kv, err
}

// encodeKeyValue is the reverse of decodeKeyValue, for a key without a lease.
func encodeKeyValue(kv KV) []byte {
	return message{}.withBytes(1, kv.Key).withNumber(2, uint64(kv.Create)).
		withNumber(3, uint64(kv.Mod)).withNumber(4, uint64(kv.Version)).withBytes(5, kv.Value)
}

// message is an encoded protobuf message.
type message []byte

func (m message) withNumber(field protowire.Number, value uint64) message {
	return protowire.AppendVarint(protowire.AppendTag(m, field, protowire.VarintType), value)
}

func (m message) withBytes(field protowire.Number, value []byte) message {
	return protowire.AppendBytes(protowire.AppendTag(m, field, protowire.BytesType), value)
}

// encodeNumbers encodes its arguments as the fields 1, 2 and so on.
func encodeNumbers(values ...uint64) (m message) {
	for i, v := range values {
		m = m.withNumber(protowire.Number(i+1), v)
	}
	return m
}
