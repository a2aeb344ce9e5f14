//go:build ignore

package main

import (
	seeded "crypto/rand"
	"math/rand"
	"sync"
	_ "unsafe" // The directive go:linkname needs it.
)

// Up to 3.5, the election timeouts come from a private generator that the time has seeded. This
// points it at what Seed has put into crypto/rand. `build` fills in the package.
//
//go:linkname globalRand PACKAGE.globalRand
var globalRand *struct {
	_         sync.Mutex
	generator *rand.Rand
}

func init() { globalRand.generator = rand.New(source{}) }

type source struct{ rand.Source }

func (source) Int63() int64 {
	var one [1]byte
	must(seeded.Read(one[:]))
	return int64(one[0]) << 32
}
