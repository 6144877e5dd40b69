package values

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"quorate/fault"
	"quorate/internal/must"
)

// JSONForm is one of the two ways to write values as JSON.
type JSONForm struct {
	writeBytes func([]byte) string
	readBytes  func(string) ([]byte, error)
	quotesWide bool
}

var (
	// DoorJSON has hexadecimal bytes, and integers beyond 2^53 as strings.
	DoorJSON = JSONForm{hex.EncodeToString, hex.DecodeString, true}
	// FileJSON is the form of receipt files: base64, and all integers as numbers.
	FileJSON = JSONForm{base64.StdEncoding.EncodeToString, base64.StdEncoding.DecodeString, false}
)

// Marshal writes a value or a view without white space.
func (f JSONForm) Marshal(item any) []byte { return f.write(nil, reflect.ValueOf(item)) }

// Unmarshal reads into a pointer. It ignores unknown fields, because a newer node may show more.
func (f JSONForm) Unmarshal(data []byte, into any) error {
	var plain any
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	if err := decoder.Decode(&plain); err != nil {
		return fault.MalformedBytes.In("json", "%v", err)
	}
	return must.Try(func() { f.read(plain, reflect.ValueOf(into).Elem(), "json") })
}

// encoding/json escapes more than Python does, and both are to write the same file.
func appendQuoted(out []byte, text string) []byte {
	out = append(out, '"')
	for _, letter := range []byte(text) {
		if at := strings.IndexByte("\"\\\b\f\n\r\t", letter); at >= 0 {
			out = append(out, '\\', `"\bfnrt`[at])
		} else if letter < ' ' {
			out = fmt.Appendf(out, `\u%04x`, letter)
		} else {
			out = append(out, letter)
		}
	}
	return append(out, '"')
}

func (f JSONForm) writeEntry(out []byte, name string, item reflect.Value) []byte {
	return append(f.write(append(appendQuoted(out, name), ':'), item), ',')
}

func closed(out []byte, bracket byte) []byte {
	return append(bytes.TrimSuffix(out, []byte(",")), bracket)
}

func (f JSONForm) write(out []byte, item reflect.Value) []byte {
	if data, is := bytesOf(item); is {
		return appendQuoted(out, f.writeBytes(data))
	}
	switch item.Kind() {
	case reflect.String:
		return appendQuoted(out, item.String())
	case reflect.Bool:
		return strconv.AppendBool(out, item.Bool())
	case reflect.Int, reflect.Int64:
		if number := item.Int(); f.quotesWide && (number >= 1<<53 || number <= -1<<53) {
			return fmt.Appendf(out, `"%d"`, number)
		}
		return strconv.AppendInt(out, item.Int(), 10)
	case reflect.Pointer, reflect.Interface:
		if item.IsNil() {
			return append(out, "null"...)
		}
		return f.write(out, item.Elem())
	case reflect.Map:
		out = append(out, '{')
		keys := item.MapKeys()
		slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) })
		for _, key := range keys {
			out = f.writeEntry(out, key.String(), item.MapIndex(key))
		}
		return closed(out, '}')
	case reflect.Struct:
		out = append(out, '{')
		if value, is := item.Interface().(Value); is {
			out = f.writeEntry(out, "type", reflect.ValueOf(value.ValueNoun()))
		}
		for at := range item.NumField() {
			if name := item.Type().Field(at).Tag.Get("json"); !formOf(item.Type(), name).leavesOut(item.Field(at)) {
				out = f.writeEntry(out, name, item.Field(at))
			}
		}
		return closed(out, '}')
	}
	out = append(out, '[')
	for at := range item.Len() {
		out = append(f.write(out, item.Index(at)), ',')
	}
	return closed(out, ']')
}

func as[T any](plain any, field string) T {
	found, is := plain.(T)
	must.Be(is, fault.MalformedBytes, field, "of another type")
	return found
}

func (f JSONForm) read(plain any, into reflect.Value, field string) {
	if _, is := bytesOf(into); is {
		data, err := f.readBytes(as[string](plain, field))
		fits := err == nil && (into.Kind() == reflect.Slice || len(data) == into.Len())
		must.Be(fits, fault.MalformedBytes, field, "not bytes of its length")
		into.Set(reflect.ValueOf(data).Convert(into.Type()))
		return
	}
	switch into.Kind() {
	case reflect.String:
		into.SetString(as[string](plain, field))
	case reflect.Bool:
		into.SetBool(as[bool](plain, field))
	case reflect.Int, reflect.Int64:
		number, err := strconv.ParseInt(fmt.Sprint(plain), 10, 64)
		must.Be(err == nil, fault.MalformedBytes, field, "not an integer of 64 bits")
		into.SetInt(number)
	case reflect.Interface:
		into.Set(reflect.ValueOf(&plain).Elem())
	case reflect.Pointer:
		if into.SetZero(); plain != nil {
			into.Set(reflect.New(into.Type().Elem()))
			f.read(plain, into.Elem(), field)
		}
	case reflect.Map:
		into.Set(reflect.MakeMap(into.Type()))
		for key, inner := range as[map[string]any](plain, field) {
			item := reflect.New(into.Type().Elem()).Elem()
			f.read(inner, item, field)
			into.SetMapIndex(reflect.ValueOf(key), item)
		}
	case reflect.Struct:
		entries := as[map[string]any](plain, field)
		for at := range into.NumField() {
			name := into.Type().Field(at).Tag.Get("json")
			if inner, has := entries[name]; has {
				f.read(inner, into.Field(at), name)
			} else if of := formOf(into.Type(), name); of.isLater() {
				of.setDefault(into.Field(at))
			}
		}
	default:
		items := as[[]any](plain, field)
		must.Be(len(items) <= described().ItemsMax, fault.MalformedBytes, field, "too many items")
		if into.Kind() == reflect.Slice {
			into.Set(reflect.MakeSlice(into.Type(), len(items), len(items)))
		}
		must.Be(len(items) == into.Len(), fault.MalformedBytes, field, "another length")
		for at, inner := range items {
			f.read(inner, into.Index(at), field)
		}
	}
}
