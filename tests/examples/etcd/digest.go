//go:build !baseline

package main

import (
	"reflect"
	"slices"
	"strings"
)

// Counters, locks, random numbers and protobuf's caches. No tick counter ever reaches its timeout.
var ignored = strings.Fields(`logger traceLogger callStats Mutex sizeCache unknownFields
	electionElapsed heartbeatElapsed randomizedElectionTimeout`)

var knownFields = map[reflect.Type][]int{}

// digest hashes values with their private fields. A RawNode cannot be written out, and its public
// Status leaves out votes and inflights.
func digest(values ...any) uint64 { return hash(0, reflect.ValueOf(values)) }

func hash(sum uint64, value reflect.Value) uint64 {
	switch kind := value.Kind(); {
	case kind == reflect.Pointer || kind == reflect.Interface:
		if !value.IsNil() {
			sum = hash(mix(sum, 1), value.Elem())
		}
	case kind == reflect.Struct:
		for _, field := range fieldsOf(value.Type()) {
			sum = hash(sum, value.Field(field))
		}
	case kind == reflect.Slice || kind == reflect.Array || kind == reflect.String:
		sum = mix(sum, uint64(value.Len()))
		for index := range value.Len() {
			sum = hash(sum, value.Index(index))
		}
	case kind == reflect.Map:
		var inAnyOrder uint64
		for key, element := range value.Seq2() {
			inAnyOrder += hash(hash(0, key), element)
		}
		sum = mix(sum, inAnyOrder)
	case kind == reflect.Bool && value.Bool():
		sum = mix(sum, 1)
	case value.CanInt():
		sum = mix(sum, uint64(value.Int()))
	case value.CanUint():
		sum = mix(sum, value.Uint())
	}
	return mix(sum, 0)
}

func fieldsOf(structure reflect.Type) []int {
	fields, isKnown := knownFields[structure]
	if !isKnown {
		for field := range structure.Fields() {
			if !slices.Contains(ignored, field.Name) && field.Type.Name() != "MessageState" {
				fields = append(fields, field.Index[0])
			}
		}
		knownFields[structure] = fields
	}
	return fields
}

func mix(sum, word uint64) uint64 {
	sum = (sum + word + 1) * 0x9e3779b97f4a7c15
	sum = (sum ^ sum>>29) * 0xbf58476d1ce4e5b9
	return sum ^ sum>>32
}
