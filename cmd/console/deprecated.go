package console

import "strings"

// ResultSays tells whether the document that waits for the end of the command has some words.
//
// Deprecated: the wording of a document may change. Use ResultSuggests.
func (a *App) ResultSays(words string) bool {
	return a.pendingDoc != nil && strings.Contains(a.pendingDoc.String(), words)
}
