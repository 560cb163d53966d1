package restart

import "github.com/tikv-repair/tikv-repair/core/placement"

// addFitSchema adds the step that gives PD the placement rules, attributes and resource groups of
// TiDB's schema. It comes before the start of TiKV, because PD would move replicas by wrong rules.
// It returns the steps that have to wait for TiDB.
func (s *stepBuilder) addFitSchema() (later []Step) {
	schema := s.input.Schema
	if schema == nil {
		return nil
	}
	if schema.Partial {
		return []Step{{Kind: KindAfter,
			What: "Compare SHOW PLACEMENT and the resource groups of your users with PD",
			Why:  "TiDB's schema was not read entirely, so PD keeps all its rules and groups",
			Commands: []string{s.curlGet("config/rules"),
				s.curlGet("/resource-manager/api/v1/config/groups")}}}
	}
	c := schema.Compare(s.pd, s.input.Repair != nil && len(s.input.Repair.FailedStores) > 0)
	if len(c.ByAPI) > 0 {
		step := Step{What: "Make PD match TiDB's schema: " + placement.List(c.ByAPI), Undo: c.Undo,
			Why: "tables would get the wrong replicas, and the users of a missing group cannot read"}
		s.addRequests(&step, c.Requests...)
		s.add(step)
	}
	if s.pd != nil { // later steps relax the corrected rules
		s.pd = new(*s.pd)
		s.pd.Rules = c.Rules
	}
	if len(c.BySQL) > 0 {
		later = append(later, Step{Kind: KindRestore, Commands: c.SQL,
			What: "When their stores run, let TiDB correct PD: " + placement.List(c.BySQL),
			Why:  "PD knows no store with the labels that these rules ask for"})
	}
	// ALTER RANGE needs a policy.
	isRewound := s.input.Repair != nil && s.input.Repair.ToTime != ""
	isNewPD := s.pd == nil || len(s.pd.Stores) == 0
	if len(schema.Policies) > 0 && (isRewound || isNewPD || len(c.ClearedRanges) > 0) {
		step := Step{Kind: KindAfter, Commands: []string{"SHOW PLACEMENT LIKE 'RANGE %';"},
			What: "If a range is missing its policy here, run your ALTER RANGE again",
			Why:  "only PD records ALTER RANGE, so the stores cannot tell the right policy"}
		for _, name := range c.ClearedRanges {
			step.Warnings = append(step.Warnings,
				name+" has no policy now: the schema is missing its last one")
		}
		later = append(later, step)
	}
	return later
}
