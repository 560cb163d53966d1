package problem

import (
	"cmp"
	_ "embed"
	"fmt"
	"strings"
	"sync"
	"text/template"

	"github.com/tikv-repair/tikv-repair/plan/text"
)

// texts has the words of each problem, as the tool prints them: its name, what is wrong, and the
// next step. Lines are joined. An entry without a next step is a part of others.
//
//go:embed texts.txt
var texts string

// templates has the entries of texts by name, and their next steps by name + next.
var templates = sync.OnceValue(func() *template.Template {
	all := template.New("").Funcs(template.FuncMap{"inTablet": inTablet, "join": strings.Join,
		"less": func(a, b uint64) uint64 { return a - min(a, b) },
		"list": func(ids []uint64) string { return strings.ReplaceAll(text.IDs(ids), " ", "") },
		"plural": func(n any, one, many string) string {
			if s := fmt.Sprint(n); s != "1" {
				return s + " " + many
			}
			return "1 " + one
		},
		"someRegions": func(ids []uint64) string {
			n := min(len(ids), 5)
			return regionList(ids[:n], len(ids)-n)
		},
		"quoted": func(dir string) string { return text.Quoted(cmp.Or(dir, "DIR")) },
		"words": func(dirs []string) string {
			quoted := make([]string, len(dirs))
			for i, dir := range dirs {
				quoted[i] = text.Quoted(dir)
			}
			return strings.Join(quoted, " ")
		},
		"regions": regionList, "stores": text.Stores})
	for entry := range strings.SplitSeq(strings.TrimSpace(texts), "\n\n") {
		name, words, _ := strings.Cut(entry, "\n")
		what, step, _ := strings.Cut(words, "\nnext: ")
		template.Must(all.New(name).Parse(strings.ReplaceAll(what, "\n", " ")))
		template.Must(all.New(name + next).Parse(strings.ReplaceAll(step, "\n", " ")))
	}
	return all
})

const next = " next"

// worded is a problem with words of its own, such as one from the report of a store.
type worded interface {
	What() string
	Next() string
}

// What says in one sentence what is wrong.
func What(p Problem) string {
	if w, ok := p.(worded); ok {
		return w.What()
	}
	return words(p, "")
}

// Next is the next step.
func Next(p Problem) string {
	if w, ok := p.(worded); ok {
		return w.Next()
	}
	return words(p, next)
}

func words(p Problem, part string) string {
	var b strings.Builder
	if err := templates().ExecuteTemplate(&b, p.Name()+part, p); err != nil {
		fmt.Fprintf(&b, " (%v)", err) // the tests fill in every entry
	}
	return b.String()
}
