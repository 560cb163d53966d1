package main

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/flate"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/tests/fakepd"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// response is what a far end sends for one question.
type response struct {
	question       string
	output, answer []byte
	message, note  string
	extra          []byte // more frames
	err            error
}

// patchedRun is a run in which somebody has changed the program on the host h1.
type patchedRun struct {
	status int
	screen string // standard output and standard error, both terminals
	heard  []byte // the arguments of all questions to h1
	hosts  map[string]bool
}

// crashed is the status of a run that ends with a panic.
const crashed = -1

// runPatched runs a line. patch changes each response of h1, except that to "begin".
func (s twoSides) runPatched(t *testing.T, line string, patch func(*response)) (r patchedRun) {
	var out strings.Builder
	var mu sync.Mutex
	n := new(hosts.Net)
	e := s.env(n, &out, "yes")
	honest := &hosts.Net{Far: n.Far}
	e.OutColumns, r.hosts = func() int { return 100 }, map[string]bool{}
	n.Far = func(at transport.Address, pipes io.ReadWriteCloser) {
		mu.Lock()
		r.hosts[at.Host] = true
		mu.Unlock()
		if at.Host != "h1" {
			honest.Far(at, pipes)
			return
		}
		inner, server := transport.NewSession(at, honest.Options()),
			transport.NewServer(t.Context())
		if err := inner.Open(t.Context()); err != nil {
			t.Error(err)
		}
		defer inner.Close()
		server.Serve(pipes, func(ctx context.Context, name string, in io.Reader,
			out *bufio.Writer) error {
			request, _ := io.ReadAll(in)
			arg, _ := io.ReadAll(flate.NewReader(bytes.NewReader(request)))
			resp := forward(ctx, inner, name, request)
			mu.Lock()
			r.heard = append(r.heard, arg...)
			if name != "begin" {
				patch(resp)
			}
			mu.Unlock()
			return resp.send(out, server.Notes())
		})
	}
	defer func() {
		if p := recover(); p != nil {
			stack := debug.Stack()
			if inner, ok := p.(*fsys.Panic); ok {
				stack = inner.Stack
			}
			r.status, r.screen = crashed, fmt.Sprintf("%v\n%s", p, stack)
		}
	}()
	r.status = newApp(e).Run(t.Context(), strings.Fields(line))
	n.Wait()
	honest.Wait()
	r.screen = out.String()
	return r
}

// forward gets the response of an honest far end.
func forward(ctx context.Context, to *transport.Session, name string, request []byte) *response {
	r := &response{question: name}
	body, err := to.Call(ctx, name, bytes.NewReader(request))
	r.err = err
	if err != nil {
		return r
	}
	defer body.Close()
	var deflated []byte
	deflated, r.err = io.ReadAll(body)
	frames, _ := io.ReadAll(flate.NewReader(bytes.NewReader(deflated)))
	for len(frames) >= 3 {
		end := min(3+int(binary.BigEndian.Uint16(frames[1:])), len(frames))
		switch frames[0] {
		case 'o':
			r.output = append(r.output, frames[3:end]...)
		case 'a':
			r.answer = append(r.answer, frames[3:end]...)
		}
		frames = frames[end:]
	}
	return r
}

func (r *response) send(out, notes io.Writer) error {
	if r.note != "" {
		_ = json.NewEncoder(notes).Encode(map[string]string{"Text": r.note})
	}
	w := must(flate.NewWriter(out, flate.BestSpeed))
	for kind, all := range map[byte][]byte{'m': []byte(r.message), 'o': r.output, 'a': r.answer} {
		for frame := range slices.Chunk(all, 1<<15) {
			_, _ = w.Write(append([]byte{kind, byte(len(frame) >> 8), byte(len(frame))}, frame...))
		}
	}
	_, _ = w.Write(r.extra)
	return cmp.Or(r.err, w.Close())
}

// change replaces each value of the answer by the result of f, the innermost first.
func (r *response) change(f func(v any) any) {
	var walk func(v any) any
	walk = func(v any) any {
		switch v := v.(type) {
		case []any:
			for i := range v {
				v[i] = walk(v[i])
			}
		case map[string]any:
			for k := range v {
				v[k] = walk(v[k])
			}
		}
		return f(v)
	}
	var v any
	d := json.NewDecoder(bytes.NewReader(r.answer))
	d.UseNumber()
	if d.Decode(&v) == nil {
		r.answer = must(json.Marshal(walk(v)))
	}
}

// changing returns a patch that replaces the values of one type.
func changing[T any](f func(T) any) func(*response) {
	return func(r *response) {
		r.change(func(v any) any {
			if v, ok := v.(T); ok {
				return f(v)
			}
			return v
		})
	}
}

const (
	patchedStores = " h1:/store0 h2:/store1"
	patchedLost   = " --failed-stores 1,5,9 --pd h3:/pd"
)

// patchedLines put most questions of the program to h1.
var patchedLines = []string{
	"inspect" + patchedStores, "inspect --limits" + patchedStores, "inspect --space h1:/store0",
	"inspect h1:/pd", "inspect --pd-steps h3:/pd" + patchedStores, "check h1:/pd h2:/store1",
	"check --html /page" + patchedStores, "region" + patchedStores, "compare" + patchedStores,
	"mvcc --table 80 --handle 1 h1:/store0", "dump --at consistent h1:/store0",
	"history --since 2020-01-01T00:00:00Z --until 2030-01-01T00:00:00Z h1:/store0",
	"scan --cf lock h1:/store0", "verify --to-ts 2030-01-01T00:00:00Z --html /page h1:/store0",
	"verify --plan /plan -o /proof h1:/store0", "apply --plan /plan -o /result h1:/store0",
	"tombstone --regions 61 --force=rows-not-compared h1:/store1",
	"apply-tail --from h3:/store3 h1:/store1",
	"apply-tail --from h1:/store3 h2:/store1", "collect -o /report h1:/store0",
	"recover" + patchedLost + patchedStores, "status" + patchedStores,
	"recover -n --to-ts consistent" + patchedLost + patchedStores, "clean -n h1:/pd",
	"clean --space -n h1:/store0", "release --plan /plan" + patchedStores,
}

// plannedSides has a plan and a secret on the control host. fresh returns a copy of both sides.
func plannedSides(t *testing.T) (fresh func() twoSides) {
	s := newTwoSides(t, "multi5-lost3")
	for _, line := range []string{"collect -o /r" + patchedStores,
		"plan /r -o /plan" + patchedLost} {
		if status, out := s.run(t, line, ""); status != 0 {
			t.Fatalf("%s: status %d\n%s", line, status, out)
		}
	}
	err := fsys.WriteFileSync(memfs.New(s.control), "/secret", []byte(secret), "")
	if err != nil {
		t.Fatal(err)
	}
	return func() twoSides {
		return twoSides{fixtures.Clone(t, s.control), fixtures.Clone(t, s.far)}
	}
}

const secret = "only for the control host"

// The host names a file of the control host, or another host, wherever it can name a path. It also
// sends the requests by which earlier releases let it read and write files, and reach hosts.
func TestPatchedHostGetsNothing(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	fresh := plannedSides(t)
	naming := func(name string) func(*response) {
		return changing(func(s string) any {
			if strings.HasPrefix(s, "/") {
				return name
			}
			return s
		})
	}
	patches := []func(*response){naming("secret"), naming("h9:/data"), func(r *response) {
		r.output = append(r.output, `{"Errand":"read","Arg":"/secret"}
{"Errand":"write","Arg":{"Path":"/secret"}}
{"Errand":"relay","Arg":{"Host":"h9","Dir":"/data"}}
`...)
	}}
	for _, line := range fixtures.Some(4, patchedLines) {
		for i, patch := range patches {
			s := fresh()
			before := fixtures.Tree(t, s.control, "/", "")
			r := s.runPatched(t, line, patch)
			after := fixtures.Tree(t, s.control, "/", "")
			for _, files := range []map[string]string{before, after} {
				maps.DeleteFunc(files, func(name, _ string) bool {
					return strings.HasPrefix(name, "/tmp") ||
						name != "/plan" && slices.Contains(strings.Fields(line), name)
				})
			}
			if r.status == crashed || r.hosts["h9"] || bytes.Contains(r.heard, []byte(secret)) ||
				strings.Contains(r.screen, secret) || !maps.Equal(before, after) {
				t.Errorf("%s, patch %d: status %d, hosts %v\n%s", line, i, r.status, r.hosts,
					r.screen)
			}
		}
	}
}

// The far end speaks as a client of HTTP/2 does. The control host closes the link.
func TestHostCannotAsk(t *testing.T) {
	n := &hosts.Net{Far: func(_ transport.Address, pipes io.ReadWriteCloser) {
		replies, end := io.Pipe()
		go func() {
			_, _ = io.Copy(io.Discard, pipes) // the requests of the control host
			end.Close()
		}()
		link := func(transport.Address) (io.ReadWriteCloser, error) {
			return struct {
				io.Reader
				io.WriteCloser
			}{replies, pipes}, nil
		}
		back := transport.NewSession(transport.Parse("control:/"), transport.Options{Link: link})
		defer back.Close()
		if back.Open(t.Context()) == nil {
			_, _ = back.Call(t.Context(), "begin", nil)
		}
	}}
	var out strings.Builder
	e := overNet(memEnv(vfs.NewMem(), &out, &out), n)
	status := newApp(e).Run(t.Context(), []string{"region", "h1:/data"})
	n.Wait()
	if status != 8 || !strings.Contains(out.String(), "talk to h1:/data") {
		t.Errorf("status %d\n%s", status, &out)
	}
}

// One answer after the other has a shape that this program never gives it.
func TestMalformedAnswersAreNoCrash(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	fresh := plannedSides(t)
	answering := func(text string) func(*response) {
		return func(r *response) { r.answer = []byte(text) }
	}
	huge := binary.AppendUvarint(nil, 1<<62)
	patches := map[string]func(*response){
		"null": answering("null"), "no fields": answering("{}"), "no JSON": answering("{"),
		"empty lists":    changing(func([]any) any { return []any{} }),
		"longer lists":   changing(func(l []any) any { return append(l, l...) }),
		"lists of nulls": changing(func(l []any) any { return make([]any, len(l)+1) }),
		"other numbers":  changing(func(json.Number) any { return 77 }),
		"huge lengths":   func(r *response) { r.output = bytes.Repeat(huge, 9) },
		"half an output": func(r *response) { r.output = r.output[:len(r.output)/2] },
		"another frame":  func(r *response) { r.extra = []byte("?\x00\x00") },
	}
	type mutation struct{ line, question, patch string }
	var all []mutation
	seen := map[string]bool{}
	for _, line := range patchedLines { // so that each sample puts a question with the same line
		fresh().runPatched(t, line, func(r *response) {
			if !seen[r.question] && r.err == nil {
				seen[r.question] = true
				for _, name := range slices.Sorted(maps.Keys(patches)) {
					changed := *r
					patches[name](&changed)
					if len(r.output) > 0 || string(r.answer) != "{}" && name != "huge lengths" &&
						(changed.extra != nil || !bytes.Equal(changed.answer, r.answer)) {
						all = append(all, mutation{line, r.question, name})
					}
				}
			}
		})
	}
	optional := map[string]bool{"is-pd": true, "map": true, "store/close": true,
		"region/close": true}
	for _, m := range fixtures.Some(40, all) {
		r := fresh().runPatched(t, m.line, func(r *response) {
			if r.question == m.question {
				patches[m.patch](r)
			}
		})
		if r.status == crashed || m.patch == "no JSON" && !optional[m.question] &&
			!strings.Contains(r.screen, "is not one of this program") {
			t.Errorf("%+v: status %d\n%s", m, r.status, r.screen)
		}
	}
}

// check goes on after errors in these questions. Its advice would rest on a part of the facts.
func TestCheckGivesNoAdviceAfterAMalformedAnswer(t *testing.T) {
	t.Parallel()
	s := newTwoSides(t, "multi5-lost3")
	for _, question := range []string{"undo/status", "store/open"} {
		r := s.runPatched(t, "check"+patchedStores, func(r *response) {
			if r.question == question {
				r.answer = []byte("{")
			}
		})
		if r.status != 8 || !strings.Contains(r.screen, "is not one of this program") ||
			strings.Contains(r.screen, "\nNext\n") {
			t.Errorf("%s: status %d\n%s", question, r.status, r.screen)
		}
	}
}

// Without the status of a store, a command cannot rule out an unfinished repair.
func TestRepairsRefuseAMalformedStatus(t *testing.T) {
	t.Parallel()
	fresh := plannedSides(t)
	pd := fakepd.Serve(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("resume has gone on to PD: %s", r.URL)
	}))
	defer pd.Close()
	for _, line := range []string{"apply --plan /plan -o /result h1:/store0", "clean h1:/pd",
		"resume --pd-url " + pd.URL + patchedStores,
		"tombstone --regions 61 --force=rows-not-compared h1:/store1",
		"recover" + patchedLost + patchedStores} {
		r := fresh().runPatched(t, line, func(r *response) {
			if r.question == "undo/status" {
				r.answer = []byte("{")
			}
		})
		if r.status != 8 || !strings.Contains(r.screen, "is not one of this program") {
			t.Errorf("%s: status %d\n%s", line, r.status, r.screen)
		}
	}
}

func TestTextOfAHostIsEscaped(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const text = "\x1b[31m\x1b]0;title\a\r\u009b\u202e"
	fresh := plannedSides(t)
	for _, line := range fixtures.Some(4, patchedLines) {
		for _, fails := range []bool{false, true} {
			s := fresh()
			r := s.runPatched(t, line+" --log-file /log", func(r *response) {
				changing(func(s string) any {
					if strings.ContainsAny(s, " /") && !strings.HasSuffix(s, "=") {
						return s + text
					}
					return s
				})(r)
				r.message, r.note = text, text
				if r.question == "scan" {
					r.output = []byte(text)
				}
				if fails {
					r.err = &errs.Error{Class: errs.ErrIO, Op: text,
						Advice: hint.Say("`%s`", text)}
				}
			})
			log := string(must(fsys.ReadFile(memfs.New(s.control), "/log", fsys.LargeFile)))
			if r.status == crashed || !strings.Contains(r.screen, `\x1b[31m`) ||
				strings.ContainsAny(r.screen+log, "\x1b\a\r\u009b\u202e") {
				t.Errorf("%s: status %d\n%q\n%q", line, r.status, r.screen, log)
			}
		}
	}
}

// recover continues with the plan that it finds on a host, and names the undo files by the id of
// their repair.
func TestPlanIDIsNoPath(t *testing.T) {
	for id, valid := range map[string]bool{"recover-1": true, "../../x": false, "..": false} {
		p := &plan.Plan{Format: plan.PlanFormat, PlanID: id}
		p.Seal()
		if _, err := plan.DecodePlan(must(p.Encode())); (err == nil) != valid {
			t.Errorf("%s: %v", id, err)
		}
	}
}

func TestResultOfAHostDoesNotReplaceThePlan(t *testing.T) {
	control := vfs.NewMem()
	p := &plan.Plan{Format: plan.PlanFormat, PlanID: "plan-1"}
	p.Seal()
	if err := fsys.WriteFileSync(memfs.New(control), "/plan", must(p.Encode()), ""); err != nil {
		t.Fatal(err)
	}
	status, out := twoSides{control, vfs.NewMem()}.run(t,
		"apply --plan /plan -o /plan h1:/data", "")
	if status != 16 || !strings.Contains(out, "this file is a plan") {
		t.Errorf("status %d\n%s", status, out)
	}
}
