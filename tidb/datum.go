package tidb

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// kind is the form in which a value is stored.
type kind uint8

const (
	kindNull     kind = iota
	kindInt           // i
	kindUint          // u
	kindFloat         // f
	kindDecimal       // text
	kindBytes         // b
	kindDuration      // i, in nanoseconds
	kindJSON          // b, with the type byte
	kindVector        // b
)

// datum is a value as it is stored, before the type of its column says how to print it. The comment
// of each kind names the field that has the value.
type datum struct {
	kind kind
	i    int64
	u    uint64
	f    float64
	text string
	b    []byte
}

var errShort = errors.New("the value ends too early")

// The flag bytes with which a datum begins.
const (
	datumNull         = 0
	datumBytes        = 1 // memcomparable
	datumCompactBytes = 2 // a signed varint with the length, and the bytes
	datumInt          = 3
	datumUint         = 4
	datumFloat        = 5
	datumDecimal      = 6
	datumDuration     = 7
	datumVarint       = 8
	datumUvarint      = 9
	datumJSON         = 10
	datumVector       = 20 // the number of elements, and 4 bytes for each
)

// takeDatum reads one datum with its flag byte: a part of a key, or of a row in the old format.
//
// Source: pingcap/tidb v8.5 pkg/util/codec/codec.go.
func takeDatum(b []byte) (d datum, rest []byte, err error) {
	if len(b) == 0 {
		return d, nil, errShort
	}
	flag, b := b[0], b[1:]
	// takeFixed reads a number of 8 bytes. A signed one has its sign bit flipped, so that it sorts.
	takeFixed := func(k kind) error {
		if len(b) < 8 {
			return errShort
		}
		d.kind, d.u, rest = k, binary.BigEndian.Uint64(b), b[8:]
		d.i = int64(d.u ^ 1<<63)
		return nil
	}
	switch flag {
	case datumNull:
		return d, b, nil
	case datumBytes:
		d.kind = kindBytes
		d.b, rest, err = mvcc.DecodeBytes(b)
		return d, rest, err
	case datumCompactBytes, datumVarint:
		n, size := binary.Varint(b)
		if size <= 0 {
			return d, nil, errShort
		}
		b = b[size:]
		if flag == datumVarint {
			return datum{kind: kindInt, i: n, u: uint64(n)}, b, nil
		}
		if n < 0 || n > int64(len(b)) {
			return d, nil, errShort
		}
		return datum{kind: kindBytes, b: b[:n]}, b[n:], nil
	case datumInt:
		err = takeFixed(kindInt)
		d.u = uint64(d.i)
	case datumUint:
		err = takeFixed(kindUint)
		d.i = int64(d.u)
	case datumFloat:
		err = takeFixed(kindFloat)
		d.f = floatOf(d.u)
	case datumDecimal:
		d.kind = kindDecimal
		d.text, rest, err = takeDecimal(b)
	case datumDuration:
		err = takeFixed(kindDuration)
	case datumUvarint:
		n, size := binary.Uvarint(b)
		if size <= 0 {
			return d, nil, errShort
		}
		return datum{kind: kindUint, u: n, i: int64(n)}, b[size:], nil
	case datumJSON:
		if len(b) == 0 {
			return d, nil, errShort
		}
		n, err := jsonSize(b[0], b[1:])
		if err != nil {
			return d, nil, err
		}
		return datum{kind: kindJSON, b: b[:1+n]}, b[1+n:], nil
	case datumVector:
		if len(b) < 4 || uint64(len(b)) < 4+4*uint64(binary.LittleEndian.Uint32(b)) {
			return d, nil, errShort
		}
		n := 4 + 4*int(binary.LittleEndian.Uint32(b))
		return datum{kind: kindVector, b: b[:n]}, b[n:], nil
	default:
		err = fmt.Errorf("there is no value of kind %d", flag)
	}
	return d, rest, err
}

// floatOf reads a float whose bits were changed so that they sort like numbers.
func floatOf(u uint64) float64 {
	if u>>63 == 1 {
		return math.Float64frombits(u ^ 1<<63)
	}
	return math.Float64frombits(^u)
}

// digitBytes is how many bytes a binary decimal uses for a group of 0 to 9 digits.
var digitBytes = [10]int{0, 1, 1, 2, 2, 3, 3, 4, 4, 4}

// takeDecimal reads MySQL's binary decimal, with its precision and its number of fraction digits in
// front. A group of nine digits takes four bytes.
//
// Source: pingcap/tidb v8.5 pkg/types/mydecimal.go (FromBin).
func takeDecimal(b []byte) (text string, rest []byte, err error) {
	if len(b) < 3 {
		return "", nil, errShort
	}
	precision, frac := int(b[0]), int(b[1])
	if precision == 0 || frac > precision || precision > 81 {
		return "", nil, fmt.Errorf("a decimal has %d digits, %d of them after the point", precision,
			frac)
	}
	intDigits := precision - frac
	size := 4*(intDigits/9) + digitBytes[intDigits%9] + 4*(frac/9) + digitBytes[frac%9]
	if b = b[2:]; len(b) < size {
		return "", nil, errShort
	}
	// The first bit is set unless the number is negative. Then all other bits are inverted, too.
	flip, signBit := byte(0), byte(0x80)
	if b[0]&0x80 == 0 {
		flip = 0xFF
	}
	rest = b[size:]
	out := append(make([]byte, 0, precision+3), '-')
	// take appends the digits of the next group. The integer part begins with its short group, and
	// the fraction ends with its own.
	take := func(digits int) {
		n := uint64(0)
		for range digitBytes[digits] {
			n = n<<8 | uint64(b[0]^flip^signBit)
			b = b[1:]
			signBit = 0 // only the first byte has it
		}
		if n >= powersOfTen[digits] {
			err = fmt.Errorf("a decimal has %d where %d digits belong", n, digits)
		}
		out = appendDigits(out, n, digits)
	}
	take(intDigits % 9)
	for range intDigits / 9 {
		take(9)
	}
	// The text begins at start: skip leading zeros, but keep one digit before the point.
	start := 1 // after the sign
	for start < intDigits && out[start] == '0' {
		start++
	}
	if intDigits == 0 {
		out = append(out, '0')
	}
	if frac > 0 {
		out = append(out, '.')
		for range frac / 9 {
			take(9)
		}
		take(frac % 9)
	}
	// A negative number gets its sign, unless it is zero.
	if flip != 0 && len(bytes.Trim(out[start:], "0.")) > 0 {
		start--
		out[start] = '-'
	}
	return string(out[start:]), rest, err
}

var powersOfTen = [10]uint64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9}

// roundDecimal rounds a decimal to a number of digits after the point, half away from zero.
func roundDecimal(text string, frac int) string {
	intPart, digits, _ := strings.Cut(text, ".")
	if frac < 0 || len(digits) <= frac {
		return text
	}
	up := digits[frac] >= '5'
	sign := ""
	if rest, ok := strings.CutPrefix(intPart, "-"); ok {
		sign, intPart = "-", rest
	}
	// The leading zero takes the last carry, as from 9.99 to 10.0.
	all := []byte("0" + intPart + digits[:frac])
	for i := len(all) - 1; up; i-- {
		if all[i]++; all[i] <= '9' {
			break
		}
		all[i] = '0'
	}
	at := len(all) - frac
	out := strings.TrimLeft(string(all[:at]), "0")
	out = cmp.Or(out, "0")
	if frac > 0 {
		out += "." + string(all[at:])
	}
	if strings.Trim(out, "0.") == "" {
		sign = ""
	}
	return sign + out
}
