package quorate

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"

	"quorate/fault"
	"quorate/internal/crypto"
	"quorate/internal/must"
	"quorate/values"
)

const secretBytesMax = 64 << 10

var (
	vaultName     = regexp.MustCompile(`^vault(-[1-9][0-9]{0,8})?\.key$`)
	pseudonymName = regexp.MustCompile(`^[a-z0-9][a-z0-9_-]{0,47}$`)
)

// keyring has the keys of a person (docs/spec/keys.md). A folder is read at each use, so a rotation holds at once.
type keyring struct {
	identity *crypto.Identity
	folder   string
	given    [][]byte
}

func readSecret(path string) ([]byte, error) {
	facts, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fault.MissingKey.In("key", "%s does not exist", path).WithFix("put it back from a copy")
	} else if err == nil && (!facts.Mode().IsRegular() || facts.Mode()&0o077 != 0 && runtime.GOOS != "windows") {
		return nil, fault.UnreadableFile.In("key", "%s is no private file", path).WithFix("chmod 600 " + path)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, fault.UnreadableFile.In("key", "%v", err)
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, secretBytesMax))
}

// writeSecret leaves a whole file or none. A link, unlike a rename, never replaces the file of a faster process.
func writeSecret(path string, secret []byte) error {
	beside, err := os.CreateTemp(filepath.Dir(path), ".new-")
	if err != nil {
		return err
	}
	defer os.Remove(beside.Name())
	_, err = beside.Write(secret)
	if err = errors.Join(err, beside.Sync(), beside.Close()); err != nil {
		return err
	}
	if err = os.Link(beside.Name(), path); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	folder, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(folder.Sync(), folder.Close())
}

// vaults has the newest first.
func (k *keyring) vaults() (found []*crypto.Vault, err error) {
	files := slices.Clone(k.given)
	if k.folder != "" {
		entries, err := os.ReadDir(k.folder)
		if err != nil {
			return nil, fault.UnreadableFile.In("key", "%v", err)
		}
		entries = slices.DeleteFunc(entries, func(entry fs.DirEntry) bool { return !vaultName.MatchString(entry.Name()) })
		slices.SortFunc(entries, func(a, b fs.DirEntry) int {
			return cmp.Or(len(b.Name())-len(a.Name()), cmp.Compare(b.Name(), a.Name()))
		})
		for _, entry := range entries {
			file, err := readSecret(filepath.Join(k.folder, entry.Name()))
			if err != nil {
				return nil, err
			}
			files = append(files, file)
		}
	}
	for _, file := range files {
		vault, err := crypto.ReadVault(file)
		if err != nil {
			return nil, err
		}
		found = append(found, vault)
	}
	return found, nil
}

// vault seals new jobs. A folder that has none gets one.
func (k *keyring) vault() (*crypto.Vault, error) {
	vaults, err := k.vaults()
	if err == nil && len(vaults) == 0 && k.folder != "" {
		if err = writeSecret(filepath.Join(k.folder, "vault.key"), crypto.VaultFile(crypto.Random())); err != nil {
			return nil, fault.WorldError.In("key", "%v", err)
		}
		vaults, err = k.vaults()
	}
	if len(vaults) == 0 {
		return nil, cmp.Or[error](err, fault.MissingKey.In("vaults", "a private job needs one"))
	}
	return vaults[0], nil
}

func (k *keyring) keysOf(job values.Job, secrets values.JobSecrets) (*crypto.JobKeys, error) {
	vaults, err := k.vaults()
	for _, vault := range vaults {
		if keys := vault.Recall(job, secrets.Kept); keys != nil {
			return keys, nil
		}
	}
	for at := 0; at < len(secrets.Granted) && k.identity != nil; at++ {
		if keys := k.identity.Granted(job, secrets.Granted[at]); keys != nil {
			return keys, nil
		}
	}
	missing := fault.MissingKey.In("key", "no key for job %.16s", crypto.ValueDigest(job))
	return nil, cmp.Or[error](err, missing.WithFix("copy the vault that sealed it, or ask its owner for a grant"))
}

// signer ends the chain if there is only a token.
func (k *keyring) signer() *crypto.Identity {
	must.Be(k.identity != nil, fault.MissingKey, "identity", "a token cannot sign")
	return k.identity
}
