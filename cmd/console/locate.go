package console

import (
	"encoding/json"
	"reflect"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/remote"
)

// origin says how the control host reaches a far end.
type origin struct {
	At      remote.Address
	Carried []advice.Arg // see Hosts.carried
}

// Locate returns a path of this run as the operator types it on the control host.
func (a *App) Locate(path string) string {
	o := a.Hosts.origin
	if o == nil {
		return path
	}
	a.Hosts.mu.Lock()
	defer a.Hosts.mu.Unlock()
	for _, l := range a.Hosts.links {
		if l.arg == path && path != o.At.Dir {
			return path // a directory of the control host
		}
	}
	return o.At.Locate(path)
}

// spellJSON is Spell for a document of --json. Beside a store, it also adds the host to paths. It
// changes what v refers to.
func (a *App) spellJSON(v any) any {
	o := a.Hosts.origin
	if v == nil || o == nil && len(a.Hosts.carried()) == 0 {
		return v
	}
	s := speller{a: a}
	if o != nil {
		s.name = o.At.Namer()
	}
	own := reflect.New(reflect.TypeOf(v)).Elem()
	own.Set(reflect.ValueOf(v))
	s.walk(own)
	return own.Interface()
}

type speller struct {
	a    *App
	name func(string) string // nil on the control host
}

// sealed is a document with a hash of its contents.
type sealed interface{ Seal() }

func (s speller) walk(v reflect.Value) {
	switch t := v.Type(); {
	case t.Implements(reflect.TypeFor[sealed]()), t == reflect.TypeFor[advice.Text]():
	case t.Kind() == reflect.String && s.name != nil && v.CanSet():
		if located := s.a.Locate(v.String()); located != v.String() {
			v.SetString(located)
		} else {
			v.SetString(s.name(located))
		}
	case t == reflect.TypeFor[json.RawMessage]() && s.name != nil && v.CanSet() && v.Len() > 0:
		v.SetBytes([]byte(s.name(string(v.Bytes()))))
	case (t.Kind() == reflect.Pointer || t.Kind() == reflect.Interface) && !v.IsNil():
		s.walk(v.Elem())
	case t.Kind() == reflect.Slice && t.Elem().Kind() != reflect.Uint8:
		for i := range v.Len() {
			s.walk(v.Index(i))
		}
	case t.Kind() == reflect.Map:
		for it := v.MapRange(); it.Next(); {
			s.walk(it.Value())
		}
	case t.Kind() == reflect.Struct:
		s.fields(v)
	}
}

// fields walks a struct. If it has a field Advice, its field Next is the same as a sentence.
func (s speller) fields(v reflect.Value) {
	var next, typed reflect.Value
	for i := range v.NumField() {
		switch f := v.Type().Field(i); {
		case !f.Anonymous && (!f.IsExported() || f.Tag.Get("json") == "-"):
			continue
		case f.Name == "Next" && f.Type.Kind() == reflect.String:
			next = v.Field(i)
		case f.Type == reflect.TypeFor[advice.Text]():
			typed = v.Field(i)
		}
		s.walk(v.Field(i))
	}
	if typed.CanSet() && typed.Len() > 0 {
		spelled := s.a.Spell(typed.Interface().(advice.Text))
		if typed.Set(reflect.ValueOf(spelled)); next.CanSet() {
			next.SetString(spelled.String())
		}
	}
}
