package transport

import (
	"fmt"
	"testing"
)

func TestNewHostKeyIsNoCause(t *testing.T) {
	const cause = "tidb@h2: Permission denied (publickey)."
	var said lastLines
	fmt.Fprint(&said, "Warning: Permanently added 'h2' (ED25519) to the list of known hosts.\r\n",
		cause)
	if said.String() != cause {
		t.Errorf("got %q, want %q", said.String(), cause)
	}
}
