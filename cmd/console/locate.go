package console

import (
	"encoding/json"
	"reflect"
	"slices"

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
	a     *App
	name  func(string) string // nil on the control host
	field string              // of the value that walk is in
}

// Only these fields get a host. All others may have users' text: a table can be called /data.
var (
	pathFields     = []string{"Dir", "Path", "Backup", "Source", "DamagedSSTs"}
	sentenceFields = []string{"Where", "What", "Next", "Details"}
)

// sealed is a document with a hash of its contents.
type sealed interface{ Seal() }

func (s speller) walk(v reflect.Value) {
	switch t := v.Type(); {
	case t.Implements(reflect.TypeFor[sealed]()), t == reflect.TypeFor[advice.Text]():
	case t.Kind() == reflect.String && v.CanSet():
		v.SetString(s.located(v.String()))
	case t == reflect.TypeFor[json.RawMessage]() && v.CanSet() && v.Len() > 0:
		v.SetBytes([]byte(s.located(string(v.Bytes()))))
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

func (s speller) located(text string) string {
	switch {
	case s.name == nil:
	case slices.Contains(pathFields, s.field):
		return s.a.Locate(text)
	case slices.Contains(sentenceFields, s.field):
		return s.name(text)
	}
	return text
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
		s.field = v.Type().Field(i).Name
		s.walk(v.Field(i))
	}
	if typed.CanSet() && typed.Len() > 0 {
		spelled := s.a.Spell(typed.Interface().(advice.Text))
		if typed.Set(reflect.ValueOf(spelled)); next.CanSet() {
			next.SetString(spelled.String())
		}
	}
}
