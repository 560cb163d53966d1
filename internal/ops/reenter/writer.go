package reenter

import "github.com/tikv-repair/tikv-repair/tidb/rowsql"

// changeSource calls use for each change of a round. It can be called several times.
type changeSource func(use func(*change) error) error

// writer makes the changes of one SQL transaction.
type writer struct {
	*request
	// moves makes a delete and an insert of each update that can move a unique value.
	moves bool
	// isStepwise sends each statement at once, so that an error belongs to culprit and step.
	isStepwise bool
	culprit    *change
	step       rowsql.Step
	// movable counts the updates that moves would affect.
	movable int
}

func (w *writer) write(rounds []changeSource) error {
	hasForeignKeys := false
	for _, each := range rounds {
		for _, w.step = range rowsql.Steps {
			err := each(func(c *change) error {
				if c.canMove() && w.step == rowsql.Deleting {
					w.movable++
				}
				if !c.Needs(w.step, w.moves && c.canMove()) {
					return nil
				}
				hasForeignKeys = hasForeignKeys || c.form.foreignKeys != nil
				c.addTo(w.request, w.step)
				if w.isStepwise && w.send() != nil {
					w.culprit = c
				}
				return w.err
			})
			if err != nil {
				return err
			}
			w.endStep()
		}
	}
	if err := w.send(); err != nil || !hasForeignKeys {
		return err
	}
	return w.checkForeignKeys(rounds)
}

// checkForeignKeys fails if the changes have left a child without its parent.
func (w *writer) checkForeignKeys(rounds []changeSource) (err error) {
	type link struct {
		*form
		*rowsql.ForeignKey
	}
	watched := map[link]*rowsql.Conditions{}
	watch := func(c *change) error {
		for _, k := range c.form.foreignKeys {
			children := watched[link{c.form, k}]
			if children == nil {
				children = &rowsql.Conditions{Emit: func(source, where string, _ int) {
					if err == nil {
						err = w.refuseOrphans(c.form, k, k.Orphans(source, where))
					}
				}}
				watched[link{c.form, k}] = children
			}
			k.Watch(c.form.Table, c.Change, children)
			if w.isStepwise {
				children.Flush()
			}
		}
		if err != nil && w.isStepwise {
			w.culprit = c
		}
		return err
	}
	for _, each := range rounds {
		if err := each(watch); err != nil {
			return err
		}
	}
	for _, children := range watched {
		children.Flush()
	}
	return err
}

func (w *writer) refuseOrphans(f *form, k *rowsql.ForeignKey, query string) error {
	var count string
	err := w.queryIn(f, query, func(r []string) { count = r[0] })
	if isMissingTable(err) || err == nil && count != "0" {
		return mismatchf("a row of %s would be missing its parent in %s", k.Child, k.Parent)
	}
	return err
}
