package receipt

import (
	"encoding/base64"
	"encoding/json"
	"regexp"

	"quorate/fault"
	"quorate/values"
)

var newerFormat = regexp.MustCompile(`^quorate [a-z ]{1,32} ([2-9]|[1-9][0-9]{1,8})$`)

// ofOtherRelease tells the file of another release from a forged one, after it has failed. It returns a
// fault.OtherVersion, or nil.
func ofOtherRelease(data []byte) error {
	var file map[string]any
	if json.Unmarshal(data, &file) != nil {
		return nil
	}
	if format, _ := file["format"].(string); newerFormat.MatchString(format) {
		return fault.OtherVersion.In("format", "a newer release wrote this %q", format).WithFix("install the newest SDK")
	}
	receipt, _ := file["receipt"].(map[string]any)
	genesis, _ := receipt["genesis"].(map[string]any)
	if _, isFirst := receipt["delivery"]; isFirst && genesis != nil && genesis["version"] == nil {
		return fault.OtherVersion.In("version", "this receipt is of release 0.1.0").WithFix("use quorate verify")
	}
	if version, is := genesis["version"].(float64); is && version > 0 && version == float64(int64(version)) {
		if err := values.Spoken(int64(version)); err != nil {
			return err
		}
	}
	found := map[string]int64{}
	gather(receipt, found)
	newest := found["checkpoint"]
	if found["agreement"] > 0 { // the checkpoint of a channel may be older than the job
		newest = max(newest, found["offer"])
	}
	return values.Spoken(max(newest, values.Words().ProtocolVersion))
}

// gather finds the highest protocol in the statements of each noun. For an agreement, it finds the length of its channel.
func gather(item any, found map[string]int64) {
	switch item := item.(type) {
	case []any:
		for _, inner := range item {
			gather(inner, found)
		}
	case map[string]any:
		noun, _ := item["noun"].(string)
		text, _ := item["body"].(string)
		if body, err := base64.StdEncoding.DecodeString(text); err == nil && noun == "agreement" {
			found[noun] = max(found[noun], values.PeekLength(body, "channel"))
		} else if err == nil && noun != "" {
			found[noun] = max(found[noun], values.PeekNumber(body, "protocol"))
		}
		for _, inner := range item {
			gather(inner, found)
		}
	}
}

// refused is the report on a receipt whose step after those that held has failed.
func refused(receipt values.Value, held []string, name string, err error) Report {
	if other := ofOtherRelease(values.FileJSON.Marshal(map[string]any{"receipt": receipt})); other != nil {
		return Report{Outcome: OtherVersion, Step: -1, Line: other.Error()}
	}
	return invalid(held, name, err)
}
