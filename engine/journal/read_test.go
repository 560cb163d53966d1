package journal

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestHeaderAndLists(t *testing.T) {
	_, tx := published(t)
	err := tx.FinishFenced(Streamed(func(w io.Writer) error {
		_, err := io.WriteString(w, "{\"state\":\"done\",\n\"regions\":[\n4\n]\n}\n")
		return err
	}))
	var header, entire struct {
		State   string
		Regions []int
	}
	if err := errors.Join(err, tx.Result(&header), tx.ResultWithLists(&entire)); err != nil {
		t.Fatal(err)
	}
	if header.State != "done" || header.Regions != nil || len(entire.Regions) != 1 {
		t.Errorf("the header is %+v, the entire file %+v", header, entire)
	}
}

func TestReadingEndsAtAZeroByte(t *testing.T) {
	b, err := io.ReadAll(&untilZero{r: io.MultiReader(strings.NewReader("{}\n\x00\x00"),
		iotest.ErrReader(errors.New("read too far")))})
	if err != nil || string(b) != "{}\n\x00" {
		t.Errorf("%q, %v", b, err)
	}
}
