package export

import (
	"errors"
	"net/url"
	"regexp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tidb/ddl"
)

// Statements are the definitions of tables that an operator has supplied.
type Statements struct {
	tables []*ddl.Table
	// Others counts the views, sequences and stored programs, which a dump leaves out.
	Others int
}

// dumplingSchemaFile matches the files of Dumpling that define a database or a table.
var dumplingSchemaFile = regexp.MustCompile(`^([^.]+)(-schema-create|\..+-schema)\.sql(\.gz)?$`)

// ReadStatements reads files of SQL, in this order, and folders of Dumpling. The parsed statements
// may take at most half of memoryLimit.
func ReadStatements(fs fsys.FS, paths []string, memoryLimit int64) (*Statements, error) {
	s := ddl.Schema{Memory: memoryLimit / 2}
	for _, path := range paths {
		files, err := definingFiles(fs, path)
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			if err := readStatements(fs, file, &s); err != nil {
				return nil, err
			}
		}
	}
	tables, err := s.Tables()
	if err == nil && len(tables) == 0 {
		err = errors.New("they define no table")
	}
	if err != nil {
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "read the CREATE TABLE statements",
			Err: err}
	}
	return &Statements{tables, s.Others}, nil
}

// definingFiles returns path, or the files of Dumpling in it. A database sorts before its tables.
func definingFiles(fs fsys.FS, path string) (files []string, err error) {
	st, err := fs.Stat(path)
	if err != nil {
		return nil, errs.IO("open", path, err)
	}
	if !st.IsDir() {
		return []string{path}, nil
	}
	names, err := fs.List(path)
	if err != nil {
		return nil, errs.IO("list", path, err)
	}
	for _, name := range names {
		// For a view, Dumpling also writes a placeholder table with its name. Skip that file.
		viewFile := schemaSuffix.ReplaceAllString(name, "-schema-view.sql$1")
		isPlaceholder := viewFile != name && slices.Contains(names, viewFile)
		if dumplingSchemaFile.MatchString(name) && !isPlaceholder {
			files = append(files, fs.PathJoin(path, name))
		}
	}
	if len(files) == 0 {
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "read", Path: path,
			Reason: "the folder has no file DB.TABLE-schema.sql, as Dumpling writes them",
			Advice: hint.Words("specify the files of SQL themselves")}
	}
	slices.Sort(files)
	return files, nil
}

var schemaSuffix = regexp.MustCompile(`-schema\.sql(\.gz)?$`)

// readStatements applies the statements of one file to s. If the file is Dumpling's, its name gives
// the default database.
func readStatements(fs fsys.FS, file string, s *ddl.Schema) error {
	r, err := fsys.OpenText(fs, file)
	if err != nil {
		return err
	}
	defer r.Close()
	database := ""
	if m := dumplingSchemaFile.FindStringSubmatch(fs.PathBase(file)); m != nil {
		escaped := m[1]
		if database, err = url.PathUnescape(escaped); err != nil {
			database = escaped
		}
	}
	if err = s.Read(r, database); err == nil {
		return nil
	}
	e := &errs.Error{Class: errs.ErrUsage, Op: "read", Path: file, Err: err}
	if errors.Is(err, ddl.ErrTooLarge) {
		e.Advice = hint.Say("specify fewer tables, or more memory: `--memory SIZE`")
	}
	return e
}
