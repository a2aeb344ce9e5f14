//go:build ignore

package main

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
)

// MarshalJSONTo leaves out zeros, so that a message reads as it does in the newest version.
func (m message) MarshalJSONTo(encoder *jsontext.Encoder) error {
	type plain message
	return json.MarshalEncode(encoder, plain(m), json.OmitZeroStructFields(true))
}
