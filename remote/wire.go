package remote

import "github.com/tikv-repair/tikv-repair/engine/progress"

// A call is POST /call/NAME. The trailer of its response has the outcome. Only the control host
// sends requests, so a far end has no way to ask.
const (
	pathCall      = "/call/"
	pathCancel    = "/cancel"
	pathInterrupt = "/interrupt"
	pathProgress  = "/progress"

	headerID       = "Call-Id"
	trailerOutcome = "Outcome" // JSON in base64
)

// outcome is the trailer of a response: the error of the handler, or nil, and the messages for the
// operator that were not sent yet.
type outcome struct {
	Error *wireError
	Notes string
}

// news is one line of /progress.
type news struct {
	Sign  *progress.Sign // nil while the far end waits for a call
	Work  progress.Work
	Notes string
}
