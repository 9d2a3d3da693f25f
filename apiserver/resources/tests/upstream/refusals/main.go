// This program says which refusals of upstream's validation no case reaches. A refusal is a call that makes a field.Error.
// It reads a coverage profile of the program above it, and fails if unreached.txt does not give a reason for each.
// `make upstream` runs it.
package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"log"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var constructor = regexp.MustCompile(`^field\.(Invalid|TypeInvalid|Required|Forbidden|NotSupported|NotFound|Duplicate|Too\w+|InternalError)$`)

// block is statements that run together.
type block struct {
	fromLine, fromColumn, toLine, toColumn int
	isReached                              bool
}

func (b block) has(at token.Position) bool {
	return (at.Line > b.fromLine || at.Line == b.fromLine && at.Column >= b.fromColumn) &&
		(at.Line < b.toLine || at.Line == b.toLine && at.Column < b.toColumn)
}

type refusal struct {
	// As unreached.txt matches it: the API group, the function, and the call on one line.
	name      string
	at        token.Position
	isReached bool
}

// excuse is a line of unreached.txt, with the reason that stands above it.
type excuse struct {
	pattern *regexp.Regexp
	reason  string
	isUsed  bool
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: refusals PROFILE unreached.txt")
	}
	if err := run(os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func run(profile, reasons string) error {
	files, err := readProfile(profile)
	if err != nil {
		return err
	}
	excuses, err := readExcuses(reasons)
	if err != nil {
		return err
	}
	var all []refusal
	for _, file := range slices.Sorted(maps.Keys(files)) {
		found, err := refusals(file, files[file])
		if err != nil {
			return err
		}
		all = append(all, found...)
	}
	return report(all, excuses)
}

func report(all []refusal, excuses []excuse) error {
	var faults []error
	counts := map[string]int{}
	for _, r := range all {
		index := slices.IndexFunc(excuses, func(e excuse) bool { return e.pattern.MatchString(r.name) })
		switch {
		case r.isReached:
			counts["reached"]++
		case index >= 0:
			excuses[index].isUsed = true
			counts[excuses[index].reason]++
		default:
			counts["not reached, and no reason given"]++
			faults = append(faults, fmt.Errorf("no case reaches %s:%d: %s", filepath.Base(r.at.Filename), r.at.Line, r.name))
		}
	}
	for _, e := range excuses {
		if !e.isUsed {
			faults = append(faults, fmt.Errorf("this line can leave unreached.txt: %s", e.pattern))
		}
	}
	fmt.Printf("%5d refusals\n", len(all))
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		fmt.Printf("%5d %s\n", counts[what], what)
	}
	return errors.Join(faults...)
}

// readProfile returns the blocks of upstream's files, by their import paths.
func readProfile(name string) (map[string][]block, error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	files := map[string][]block{}
	for line := range strings.Lines(string(data)) {
		file, rest, _ := strings.Cut(line, ":")
		if !strings.HasPrefix(file, "k8s.io/") {
			continue
		}
		var b block
		var statements, runs int
		if _, err := fmt.Sscanf(rest, "%d.%d,%d.%d %d %d", &b.fromLine, &b.fromColumn, &b.toLine, &b.toColumn, &statements, &runs); err != nil {
			return nil, fmt.Errorf("%s: %q: %w", name, line, err)
		}
		b.isReached = runs > 0
		files[file] = append(files[file], b)
	}
	return files, nil
}

// readExcuses reads lines that end with a colon as reasons, and the indented ones as regular expressions for names of refusals.
func readExcuses(name string) ([]excuse, error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	var out []excuse
	reason := ""
	for line := range strings.Lines(string(data)) {
		text := strings.TrimSpace(line)
		if text == "" || strings.HasPrefix(text, "#") {
			continue
		}
		if !strings.HasPrefix(line, " ") {
			reason = strings.TrimSuffix(text, ":")
			continue
		}
		pattern, err := regexp.Compile("^" + text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		out = append(out, excuse{pattern: pattern, reason: reason})
	}
	return out, nil
}

// source reads a file of a module of k8s.io by its import path.
func source(file string) ([]byte, error) {
	parts := strings.SplitN(file, "/", 3)
	folder, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", path.Join(parts[:2]...)).Output()
	if err != nil {
		return nil, fmt.Errorf("the module of %s: %w", file, err)
	}
	return os.ReadFile(filepath.Join(strings.TrimSpace(string(folder)), parts[2]))
}

func refusals(file string, blocks []block) ([]refusal, error) {
	code, err := source(file)
	if err != nil {
		return nil, err
	}
	positions := token.NewFileSet()
	tree, err := parser.ParseFile(positions, file, code, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	text := func(node ast.Node) string {
		written := code[positions.Position(node.Pos()).Offset:positions.Position(node.End()).Offset]
		return strings.Join(strings.Fields(string(written)), " ")
	}
	group := path.Base(path.Dir(path.Dir(file)))
	var out []refusal
	for _, declaration := range tree.Decls {
		function := "var"
		if declared, ok := declaration.(*ast.FuncDecl); ok {
			function = declared.Name.Name
		}
		ast.Inspect(declaration, func(node ast.Node) bool {
			if call, ok := node.(*ast.CallExpr); ok && constructor.MatchString(text(call.Fun)) {
				at := positions.Position(call.Pos())
				isReached := slices.ContainsFunc(blocks, func(b block) bool { return b.isReached && b.has(at) })
				out = append(out, refusal{group + " " + function + " " + text(call), at, isReached})
			}
			return true
		})
	}
	return out, nil
}
