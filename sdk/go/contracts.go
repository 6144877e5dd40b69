package quorate

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"quorate/fault"
	"quorate/internal/crypto"
	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/internal/terms"
	"quorate/values"
)

const emptyState = "\xa0"

// Deploy puts what `quorate contract build` has made on the ledger, and returns its id. The first state is nil unless
// the contract declares one. Each call will have this proof, such as Quorum(4, 3).
func (c *Client) Deploy(ctx context.Context, program, state []byte, proof values.Proof) (string, error) {
	order := values.DeployOrder{Program: program, State: []byte(cmp.Or(string(state), emptyState))}
	if err := must.Try(func() {
		contract, signer := contractOf(program), c.keys.signer()
		must.Be(crypto.BlobDigest(order.State) == contract.State, fault.InvalidField, "state", "not the declared one")
		order.Bundles = []values.KeyBundle{signer.Bundle}
		order.Deployment, order.Stamps = signer.Stamp(c.Network, checked(values.Deployment{
			Network: c.Network, Deployer: signer.ID, Contract: contract,
			Proof: terms.Agreed(proof, &c.genesis), Nonce: values.Digest(crypto.Random()),
		}))
	}); err != nil {
		return "", err
	}
	_, err := Ask[values.ContractHead](ctx, c, "deploy", nil, order)
	return crypto.Digest("deployment", order.Deployment.Body).String(), err
}

// Contract fetches the head, which Call needs. Accounts are ids of 16 bytes whose balances the call may read.
func (c *Client) Contract(ctx context.Context, id string, accounts ...[]byte) (values.ContractHead, error) {
	contract, err := values.ParseDigest(id)
	if err != nil {
		return values.ContractHead{}, err
	}
	ask := values.AskContract{Network: c.Network, Contract: contract, Accounts: accounts}
	told, err := Ask[values.ContractHead](ctx, c, "contract", nil, ask)
	deployment := contract
	for _, carried := range c.genesis.Contracts {
		if carried.Contract == contract {
			deployment = crypto.ValueDigest(carried.Deployment)
		}
	}
	if err == nil && (told.Head == nil || told.Contract != contract || crypto.ValueDigest(told.Head.Deployment) != deployment) {
		err = another("contract")
	}
	return told, err
}

// ContractState has the entries of a contract's state by their keys.
func (c *Client) ContractState(ctx context.Context, id string) (map[string][]byte, error) {
	told, err := c.Contract(ctx, id)
	if err != nil {
		return nil, err
	}
	state, err := c.blob(ctx, told.Head.State)
	if err != nil {
		return nil, err
	}
	return values.DecodeState(state)
}

// Call is a job that calls a function of a contract. It is public. An argument is an int, an int64, a string or bytes.
// If another call is settled first, this one ends with fault.StateConflict and changes nothing.
func Call(told values.ContractHead, function string, arguments ...any) Draft {
	return newDraft(func(d *Draft) {
		must.Be(told.Head != nil, fault.UnknownContract, "contract", "it has no head")
		head, contract, own := told.Head, told.Head.Deployment.Contract, told.Contract[:values.ContractIDBytes]
		balances := lists.Filter(told.Balances, func(each values.Balance) bool { return !bytes.Equal(each.Account, own) })
		balances = append(balances, values.Balance{Account: own, AmountMicro: head.BalanceMicro})
		slices.SortFunc(balances, values.Balance.Compare)
		d.inputs = [][]byte{values.Encode(checked(argumentsFor(contract, function, arguments)))}
		d.core.PrivacyLevel, d.core.Proof = "public", head.Deployment.Proof
		d.core.Program = values.Program{
			Kind: contract.Kind, Digest: contract.Program, SizeBytes: contract.SizeBytes,
			Profile: "contract", Entry: function, WasmTier: contract.WasmTier,
		}
		d.core.Call = &values.ContractCall{
			Contract: told.Contract, State: head.State, Version: head.Version,
			Epoch: told.Epoch, Engine: head.Panel.Engine, Balances: balances,
		}
		d.core.Limits = values.JobLimits{
			MemoryBytes: max(64<<10, contract.MaxMemoryBytes), Fuel: min(contract.MaxCycles, 1e9), OutputBytes: 256 << 10,
		}
		if contract.WasmTier == "light" {
			d.core.Limits.RunMs = 5_000
		}
	})
}

// Deposit pays micro-credits to the contract with a call.
func (d Draft) Deposit(micro int64) Draft {
	if d.core.Call != nil {
		call := *d.core.Call
		call.Balances = lists.Map(call.Balances, func(each values.Balance) values.Balance {
			if bytes.HasPrefix(call.Contract[:], each.Account) {
				each.AmountMicro += micro
			}
			return each
		})
		call.DepositMicro, d.core.Call = micro, &call
	}
	return d.with("deposit")
}

func argumentsFor(contract values.Contract, function string, given []any) values.CallArguments {
	at := slices.IndexFunc(contract.Functions, func(each values.FunctionSignature) bool { return each.Name == function })
	must.Be(at >= 0, fault.UnknownFunction, "function", "the contract has none called %.80q", function)
	arguments := lists.Map(given, func(argument any) (made values.CallArgument) {
		switch argument := argument.(type) {
		case int:
			made.Number = new(int64(argument))
		case int64:
			made.Number = &argument
		case string:
			made.Data = new([]byte(argument))
		case []byte:
			made.Data = &argument
		}
		return made
	})
	wanted := contract.Functions[at].Parameters
	fits := slices.EqualFunc(arguments, wanted, func(argument values.CallArgument, parameter values.Parameter) bool {
		return parameter.Kind == "int" && argument.Number != nil || parameter.Kind == "bytes" && argument.Data != nil
	})
	must.Be(fits, fault.WrongArguments, "arguments", "%s takes %v", function, wanted)
	return values.CallArguments{Values: arguments}
}
