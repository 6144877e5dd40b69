"""Deploys contracts, and reads their states and *heads* (current ledger records). `Client` documents the methods."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from quorate.client.checks.draw_verifier import DrawVerifier
from quorate.client.draft import Draft
from quorate.client.drafting.contract_calls import called, check_initial_state
from quorate.client.drafting.defaults import TRUST
from quorate.client.drafting.wasm_programs import outline_of
from quorate.client.keys.sealing import Parties
from quorate.client.transport.api_client import ApiClient
from quorate.crypto.digests import blob_digest, body_digest, value_digest
from quorate.crypto.signing import RandomBytes
from quorate.errors import BadCommitment, TransferRefused
from quorate.execute.contract_declaration import contract_of
from quorate.execute.contracts.outcomes import world_of
from quorate.execute.kinds import kind_of
from quorate.execute.wasm.compile_limits import CONTRACTS
from quorate.language.host import Call
from quorate.language.state import ContractState
from quorate.market.pricing import storage_price
from quorate.model.contracts.contract import ID_BYTES, Contract
from quorate.model.contracts.contract_call import CallOutcome
from quorate.model.demands import Proof
from quorate.model.responses.views import DeploymentQuote, Quote
from quorate.model.serialization.codec import encode
from quorate.model.submission import DeployOrder
from quorate.model.transaction import AskContract, ContractHead
from quorate.model.units import DIGEST_BYTES, Digest, digest_named
from quorate.products.contracts.api import endpoints
from quorate.products.contracts.client.deployment import call_before_deployment, deployment_of, usual_proof
from quorate.verify.methods import method_of


class Contracts:
    def __init__(
        self,
        parties: Parties,
        draw_verifier: DrawVerifier,
        api: ApiClient,
        draw: RandomBytes,
        quote: Callable[[Draft], Awaitable[Quote]],
    ) -> None:
        self._parties = parties
        self._draw_verifier = draw_verifier
        self._genesis = draw_verifier.genesis
        self._api = api
        self._draw = draw
        self._quote = quote

    async def head(self, contract: str, *accounts: bytes) -> ContractHead:
        """Fetch and verify a head, since deposits go to it. A contract `carried` over in the genesis keeps an old
        id."""
        key = digest_named(contract, "contract")
        answer = await self._api.ask(endpoints.contract, AskContract(self._parties.network, key, accounts))
        carried = next((value_digest(one.deployment) for one in self._genesis.contracts if one.contract == key), None)
        deployment = answer.head and value_digest(answer.head.deployment)
        if (answer.contract, deployment) != (key, carried or key):
            raise BadCommitment(
                "the node responded with a different contract than the one that was requested, so the node is faulty "
                "or dishonest",
                field="contract",
                fix="use another node, or report this to the node's operator",
            )
        return answer

    async def state(self, contract: str) -> dict[bytes, bytes]:
        head = (await self.head(contract)).head
        assert head is not None
        data = await self._api.get(Digest(head.state))
        if blob_digest(data) != head.state:
            raise BadCommitment(
                "the contract state that the node sent does not match its digest, so the node is faulty or dishonest",
                field="state",
            )
        return dict(ContractState.decode(data).entries)

    async def try_call(self, head: ContractHead, call: Call, sender: bytes, deposit_micro: int) -> CallOutcome:
        """Return the outcome that a call would have on this head. An empty `sender` means this user."""
        from quorate.products.contracts.client.trial import run_in_worker

        assert head.head is not None
        contract = head.head.deployment.contract
        drafted = called(head, call.function, call.arguments, deposit_micro, 0)
        state = await self._api.get(head.head.state)
        world = world_of(drafted.call, sender or self._parties.requester[:ID_BYTES], state)
        outcome = await run_in_worker(await self._api.get(contract.program), contract, call, world)
        for payee in sorted({transfer.to for transfer in outcome.transfers}):
            if all(known.account != payee for known in (await self.head(head.contract.hex(), payee)).balances):
                message = f"the ledger would refuse the call, because it pays 0x{payee.hex()}, which is no account"
                raise TransferRefused(message, field="function", fix="pay an account that exists")
        return outcome

    async def deployment_quote(self, contract: Contract, proof: Proof) -> DeploymentQuote:
        size = len(encode(deployment_of(self._parties, contract, proof)))
        quoted = await self._quote(call_before_deployment(self._parties, contract, proof))
        return DeploymentQuote(quoted, storage_price(self._genesis, size))

    async def usual_proof(self, contract: Contract) -> Proof:
        found = (await self.deployment_quote(contract, TRUST)).calls
        return usual_proof(found.risk.operators if found.risk else 0, found.detail)

    async def deploy(self, program: bytes, state: bytes, proof: Proof | None) -> Digest:
        declared = contract_of(program)
        if kind_of(declared.called()).is_module:
            outline_of(program, "program", CONTRACTS)
        check_initial_state(declared, state)
        rule = method_of(proof or await self.usual_proof(declared)).agreed(self._genesis)
        body = encode(deployment_of(self._parties, declared, rule, self._draw(DIGEST_BYTES)))
        key = body_digest("deployment", body)
        (signed,), stamp = self._draw_verifier.sign("deployment", [(key, body)])
        order = DeployOrder(
            deployment=signed,
            stamps=(stamp,),
            bundles=(self._draw_verifier.identity.bundle,),
            program=program,
            state=state,
        )
        await self._api.ask(endpoints.deploy, order)
        return key
