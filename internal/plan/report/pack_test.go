package report

import (
	"reflect"
	"testing"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// eachField calls f with each number, bool and string in v. It makes missing values.
func eachField(v reflect.Value, name string, f func(name string, v reflect.Value)) {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
			f(name, reflect.Value{})
			v.SetZero()
		} else if v.Interface() != any(sharedCompactLog) {
			eachField(v.Elem(), name, f)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			eachField(v.Field(i), name+"."+v.Type().Field(i).Name, f)
		}
	case reflect.Slice, reflect.Array:
		if v.Len() == 0 {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			f(name, reflect.Value{})
			v.SetZero()
		}
		for i := range v.Len() {
			eachField(v.Index(i), name, f)
		}
	default:
		f(name, v)
	}
}

// A peer with any value in any field, also in one that is added later, is packed without loss, or
// is not packed.
func TestPackLosesNothing(t *testing.T) {
	packed := 0
	for _, line := range realRegions(t) {
		p, err := new(regionLine).decode(line)
		if err != nil {
			t.Fatal(err)
		}
		for i, g := range p.Log {
			if g.Admin != nil && g.Admin.Type == raftstate.AdminCompactLog {
				p.Log[i].Admin = sharedCompactLog
			}
		}
		if !p.isPackable() {
			continue
		}
		check := func(name string) {
			k := new(Input).openPacking()
			if !p.isPackable() || !k.tryPackPeer(p) || !k.tryPackPeer(p) {
				return
			}
			packed++
			got := new(peerBuffer).unpack(k.peers, p.RegionID, k.lists.findOrAdd(p.RegionID).peers)
			if !reflect.DeepEqual(got, []*PeerReport{p, p}) {
				t.Fatalf("%s is lost in %s", name, line)
			}
		}
		eachField(reflect.ValueOf(p), "", func(name string, v reflect.Value) {
			if !v.IsValid() {
				check(name)
				return
			}
			old := reflect.ValueOf(v.Interface())
			for _, n := range []uint64{0, 1, 1<<63 + 1, 1<<64 - 1} {
				switch {
				case v.CanUint():
					v.SetUint(n)
				case v.CanInt():
					v.SetInt(int64(n))
				case v.Kind() == reflect.Bool:
					v.SetBool(n > 0)
				default:
					v.SetString("01234567")
				}
				check(name)
			}
			v.Set(old)
		})
	}
	if packed == 0 {
		t.Error("no real peer is packed")
	}
}
