package term

import (
	"strings"
	"testing"
)

func TestNoCommandIsWrappedOnATerminal(t *testing.T) {
	const command = "kubectl exec basic-pd-0 -c pd -- curl -X DELETE http://pd/pd/api/v1/store/4"
	var d Doc
	d.Line("let PD remove it: %s", command)
	if text := d.Text(Format{Width: 40, Terminal: true}); !strings.Contains(text, command) {
		t.Error(text)
	}
}
