package plan

// MayLose tells whether the repaired cluster may lack commits that its backups have, because of a
// rewind or a loss.
func (p *Plan) MayLose() bool {
	if l := p.Loss(); l != nil && !l.Complete() {
		return true
	}
	return p.ToTS != 0 || len(p.Summary.AffectedTables) > 0 || !p.Verdict().Holds()
}
