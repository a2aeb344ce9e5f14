// Copy this file with pipe.go, to run `conform search` from `go test`.

package main

import (
	"cmp"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// Search runs `conform search` with these flags, and fails the test unless it passes. The adapter
// is the test binary itself, which comes back here with the arguments and calls serve.
func Search(t *testing.T, serve func(), arguments string, flags ...string) {
	t.Helper()
	if os.Getenv("CONFORM_ADAPTER") != "" {
		serve()
		os.Exit(0)
	}
	conform, err := exec.LookPath(cmp.Or(os.Getenv("CONFORM"), "conform"))
	if err != nil {
		t.Fatalf("put conform on PATH, or its path into $CONFORM: %v", err)
	}

	quote := func(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }
	test := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	adapter := quote(must(os.Executable())) + " -test.run=" + quote(test) + " " + arguments
	search := exec.Command(conform, append([]string{"search", "--exec", adapter}, flags...)...)
	search.Env = append(os.Environ(), "CONFORM_ADAPTER=1")
	search.Stdout, search.Stderr = t.Output(), t.Output()
	if err := search.Run(); err != nil {
		t.Errorf("the search has not passed: %v", err)
	}
}
