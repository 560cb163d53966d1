//go:build browser

package htmlreport

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
)

var renew = flag.Bool("renew", false, "take the screenshots for the expected ones")

// tab is a page in Chromium.
type tab struct {
	*testing.T
	ctx context.Context
}

// open starts Chromium with a page. The test fails if the page reports an error, or asks for
// anything on the network.
func open(t *testing.T, p *Page) tab {
	t.Helper()
	file := filepath.Join(t.TempDir(), "page.html")
	if err := p.Write(fsys.NewOS(), file, nil); err != nil {
		t.Fatal(err)
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true),
		chromedp.UserDataDir(t.TempDir()))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewExecAllocator(ctx, options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	b := tab{t, ctx}
	b.must(chromedp.Listen(ctx, func(event any) {
		switch e := event.(type) {
		case *runtime.EventExceptionThrown:
			t.Errorf("the script fails: %s", e.ExceptionDetails.Exception.Description)
		case *network.EventRequestWillBeSent:
			if !strings.HasPrefix(e.Request.URL, "file:") {
				t.Errorf("the page asks for %s", e.Request.URL)
			}
		}
	}))
	_, err := chromedp.Call(ctx, network.Enable, network.EnableParams{})
	b.must(err)
	b.do(chromedp.Navigate("file://"+file),
		chromedp.WaitVisible(chromedp.CSS("html[data-ready]")))
	return b
}

func (b tab) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b tab) do(steps ...chromedp.Action[chromedp.Void]) {
	b.Helper()
	b.must(chromedp.Do(b.ctx, steps...))
}

func (b tab) click(css string) {
	b.Helper()
	b.do(chromedp.Click(chromedp.CSS(css)))
}

// reads fails the test if people do not read words in an element.
func (b tab) reads(css, words string) {
	b.Helper()
	got := ""
	for range 100 { // the search waits for the end of typing
		var err error
		got, err = chromedp.Run(b.ctx, chromedp.Text(chromedp.CSS(css)))
		b.must(err)
		if strings.Contains(got, words) {
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
	b.Errorf("%s is %q, without %q", css, got, words)
}

// is fails the test if a script does not return want.
func (b tab) is(script, want string) {
	b.Helper()
	got, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](script, chromedp.EvalAwaitPromise))
	b.must(err)
	if got != want {
		b.Errorf("%s is %q, want %q", script, got, want)
	}
}

func (b tab) shot() []byte {
	b.Helper()
	png, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
	b.must(err)
	return png
}

// full is a page with every section.
func full(t *testing.T) *Page {
	p := recovered(t, 1, 5, 9)
	p.Problems([]problem.Record{
		{Name: "certain-loss", Severity: problem.Error, Where: "region 41", Forceable: true,
			What: "the kept log lacks 3 committed versions of shop.orders",
			Advice: hint.Say("add the directory of store 9; to accept the loss: " +
				"`--force=certain-loss`"),
			Details: []byte(`{"region_id":41}`)},
		{Name: "damaged-file", Severity: problem.Warning, Where: "/data/tikv-4/db/000012.sst",
			What: "a block has a wrong checksum",
			Advice: hint.Say("if there is a copy of the file, restore it; otherwise: `mend "+
				"%D`", "/data/tikv-4")},
	})
	newest := p.plan.Consistency.Newest
	p.plan.ToTS = newest - 20_000<<18
	at := p.plan.ToTS.Physical() >> 9
	p.Loss(&repair.RewindEffect{Newest: newest, Logical: repair.Counts{Versions: 3132, Rows: 2012,
		Tables: []*rewrite.TableTally{
			{Name: "shop.orders", Versions: 3120, Rows: 2000, Bytes: 1 << 20},
			{Name: "shop.customers", Versions: 12, Rows: 12, Bytes: 900}},
		Times: rewrite.Histogram{Shift: 9,
			Counts: map[int64]int64{at + 1: 900, at + 2: 2100, at + 30: 132}}}})
	p.Output.WriteString("plan recover-1 for 2 stores\nDry run, nothing was written.\n")
	return p
}

// misplaced returns the times and figures that take several lines, and the labels of the time line
// that leave its frame or overlap.
const misplaced = `(() => {
	const all = (css) => [...document.querySelectorAll(css)].filter((e) => e.offsetWidth);
	const box = (e) => e.getBoundingClientRect(), frame = box(document.getElementById('time'));
	const broken = all('time, .tiles b, .tiles small').filter((e) =>
		box(e).height > 2 * parseFloat(getComputedStyle(e).fontSize) + 6);
	const labels = all('#time .name, #time .note > *, #time .flag, #time .axis time');
	const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom - 1 &&
		b.top < a.bottom - 1;
	return [...broken, ...labels.filter((e) => box(e).left < frame.left ||
		box(e).right > frame.right || labels.some((o) => o !== e && overlap(box(e), box(o))))]
		.map((e) => e.textContent).join('; ');
})()`

// The time line needs no script, and its labels have room at every width.
func TestBrowserTimeLines(t *testing.T) {
	b := open(t, recovered(t, 1, 5, 9))
	_, err := chromedp.Call(b.ctx, emulation.SetScriptExecutionDisabled,
		emulation.SetScriptExecutionDisabledParams{Value: true})
	b.must(err)
	for name, c := range timeLines() {
		html, _ := written(t, c.page)
		b.do(chromedp.Navigate("file://" + keep(t, "time-"+name+".html", []byte(html))))
		for _, width := range []int64{1010, 360} {
			b.do(chromedp.EmulateViewport(width, 900))
			b.is(misplaced, "")
			b.is(`String(document.documentElement.scrollWidth)`, fmt.Sprint(width))
		}
	}
}

func TestBrowser(t *testing.T) {
	b := open(t, full(t))
	for _, s := range []struct {
		name   string
		width  int64
		scheme string
	}{{"wide", 1440, "light"}, {"tablet", 820, "dark"}, {"phone", 390, "light"}} {
		_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: s.scheme}}})
		b.must(err)
		b.do(chromedp.EmulateViewport(s.width, 900), chromedp.Sleep(200*time.Millisecond))
		// Letters of another font may wrap elsewhere. The map hardly depends on them.
		compare(t, s.name, b.shot(), 0.15)
		frame, err := chromedp.Run(b.ctx, chromedp.Screenshot(chromedp.CSS("#frame")))
		b.must(err)
		compare(t, s.name+"-map", frame, 0.02)
		b.is(`String(document.documentElement.scrollWidth)`, fmt.Sprint(s.width))
		b.is(misplaced, "")
	}
	b.do(chromedp.EmulateViewport(1280, 900))

	// The search finds a table without a region of its own.
	search := chromedp.CSS("#search")
	b.do(chromedp.SendKeys(search, "shop.small"))
	b.reads("#count", "1 of 28 regions")
	b.click("#list button")
	b.reads("#region", "Region 85")
	b.reads("#region", "Reason: 1 of 3 voters can vote")

	// By keyboard: the arrows lead through the regions that the search has found.
	b.do(chromedp.KeyEvent("/"))
	b.is(`document.activeElement.id`, "search")
	b.do(chromedp.KeyEvent(kb.Backspace+"customers"),
		chromedp.Sleep(200*time.Millisecond),
		chromedp.Focus(chromedp.CSS("#canvas")), chromedp.KeyEvent(kb.ArrowRight+kb.ArrowRight+"+0"))
	b.reads("#region", "Region 93")
	b.do(chromedp.KeyEvent("/" + kb.Backspace))
	b.reads("#count", "All 28 regions")

	// The legend filters, a click in the map selects, and a problem leads to its region.
	b.click("#legend button")
	b.reads("#count", "2 of 28 regions")
	b.click("#legend button")
	b.click("#canvas")
	b.reads("#region", "shop.")
	b.click(`.show[data-region="41"]`)
	b.reads("#region", "Region 41")

	for _, name := range []string{"clipboard-read", "clipboard-write"} {
		_, err := chromedp.CallBrowser(b.ctx, browser.SetPermission, browser.SetPermissionParams{
			Permission: &browser.PermissionDescriptor{Name: name},
			Setting:    browser.PermissionSettingGranted})
		b.must(err)
	}
	b.click("header .copy")
	b.reads("header .copy", "Copied")
	b.is(`navigator.clipboard.readText()`,
		"tikv-repair recover --failed-stores 1,5,9 --dry-run /data/tikv-4 /data/tikv-8 "+
			"--to-ts consistent")

	pdf, err := chromedp.Run(b.ctx, chromedp.PrintToPDF(chromedp.PDFPrintBackground()))
	b.must(err)
	keep(t, "print.pdf", pdf)
	b.is(`document.title`, "tikv-repair recover: "+
		"Dry run, nothing was written; the last writes may be lost")
}

func TestBrowserManyRegions(t *testing.T) {
	b := open(t, large(t, 100_000))
	b.do(chromedp.EmulateViewport(1440, 900))
	keep(t, "many.png", b.shot())
	start := time.Now()
	b.do(chromedp.SendKeys(chromedp.CSS("#search"), "orders_d"))
	b.reads("#count", " of 99995 regions")
	b.click("#in")
	b.click("#list button")
	b.reads("#region", "shop.orders_d")
	t.Logf("eight letters, a zoom and a click took %s", time.Since(start))
}

// keep leaves a file for people in .cache/browser, and returns its path.
func keep(t *testing.T, name string, content []byte) string {
	t.Helper()
	file, err := filepath.Abs(filepath.Join("../../../.cache/browser", name))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, content, 0o644); err != nil {
		t.Fatal(err)
	}
	return file
}

// square is the width and height of the parts of a screenshot that become one pixel of the expected
// one. Letters of another font then have nearly the same colour.
const square = 12

// compare compares a screenshot with the expected one in testdata. The share of squares that differ
// must not be above most.
func compare(t *testing.T, name string, shot []byte, most float64) {
	t.Helper()
	keep(t, name+".png", shot)
	full, err := png.Decode(bytes.NewReader(shot))
	if err != nil {
		t.Fatal(err)
	}
	small := shrink(full)
	golden := filepath.Join("testdata", name+".png")
	if *renew {
		var b bytes.Buffer
		if err := png.Encode(&b, small); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(golden, b.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	b, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	expected, err := png.Decode(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	size, other := small.Bounds().Max, expected.Bounds().Max
	if d := size.Y - other.Y; size.X != other.X || max(d, -d) > other.Y/10 {
		t.Errorf("%s: %v squares, want %v; see .cache/browser/%s.png", name, size, other, name)
		return
	}
	differ := 0
	for y := range min(size.Y, other.Y) {
		for x := range size.X {
			if distance(small.At(x, y), expected.At(x, y)) > 48 {
				differ++
			}
		}
	}
	if total := size.X * size.Y; float64(differ) > most*float64(total) {
		t.Errorf("%s: %d of %d squares differ; see .cache/browser/%s.png", name, differ, total, name)
	}
}

// shrink returns the mean colours of all squares.
func shrink(full image.Image) image.Image {
	size := full.Bounds().Max
	small := image.NewRGBA(image.Rect(0, 0, size.X/square, size.Y/square))
	for y := range size.Y / square {
		for x := range size.X / square {
			var sum [3]uint32
			for i := range square * square {
				r, g, b, _ := full.At(x*square+i%square, y*square+i/square).RGBA()
				sum[0], sum[1], sum[2] = sum[0]+r>>8, sum[1]+g>>8, sum[2]+b>>8
			}
			const n = square * square
			small.Set(x, y, color.RGBA{uint8(sum[0] / n), uint8(sum[1] / n), uint8(sum[2] / n),
				255})
		}
	}
	return small
}

// distance is the largest difference between two colours in one channel.
func distance(a, b color.Color) int {
	ar, ag, ab, _ := a.RGBA()
	br, bg, bb, _ := b.RGBA()
	d := func(x, y uint32) int { return max(int(x>>8)-int(y>>8), int(y>>8)-int(x>>8)) }
	return max(d(ar, br), d(ag, bg), d(ab, bb))
}
