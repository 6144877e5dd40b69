"""`quorate key hold`, `share`, `give` and `recover` (registered in `keys.py`): recover an identity on a new device."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Annotated, Any, TypeVar

from cyclopts import Parameter

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.terminal import foreground, render
from quorate.cli.terminal.output_files import require_place, write_whole
from quorate.client.keys.keyring import keyring_of
from quorate.client.node_address import api_client_for
from quorate.client.recovery.secret_shares import code_of
from quorate.client.recovery.steps import KeyRecovery
from quorate.home.config import home_folder, load_genesis
from quorate.model.serialization.codec import V, decode, encode
from quorate.model.units import NodeId
from quorate.model.users.grant import account_of, did_of
from quorate.model.users.key_recovery import GivenShare, RecoveryPlan, RecoveryRequest

T = TypeVar("T")
REQUEST_FILE = "recovery.request"


def hold(*, output: OutputOptions = PLAIN) -> int:
    """Become a holder of recovery shares, so that others can name you in `quorate key share`.

    The ledger stores the shares encrypted, and your vault decrypts them.
    """
    did = did_of(_run(lambda steps: steps.hold()))
    return output.answer({"did": did}, f"others can now give you a recovery share; tell them your id:\n{did}")


def share(*, holders: Annotated[str, Parameter(name="--with")], needed: int = 2, output: OutputOptions = PLAIN) -> int:
    """Split a recovery key among people whom you trust.

    With their help you can move to a new device, and revoke stolen keys.

    Parameters
    ----------
    holders
        The holders' ids, separated by commas. Each must have run `quorate key hold`.
    needed
        How many holders a recovery needs. That many together can also take over your identity and read your results.
    """
    named = _ids(holders, "with")
    plan = _run(lambda steps: steps.share(named, needed))
    did = did_of(keyring_of(home_folder()).identity().node_id)
    if output.json:
        render.say_json({"did": did, **_plain(plan)})
        return 0
    render.say(f"{_holders(plan)} can restore your identity and your vault")
    render.say("this device has erased the recovery key; write down your id, and ask each holder to note it:")
    render.say(did)
    return 0


def give(
    request: Path,
    /,
    *,
    code: str,
    account: Annotated[str, Parameter(name="--id")],
    out: Path | None = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Release your recovery share to its owner's new device.

    First call the owner, and have them read their code to you.

    Parameters
    ----------
    request
        The request file that the new device wrote.
    code
        The code that the owner read to you. Never take it from the message that brought the file.
    account
        The caller's id, from your own notes. Never take it from the call or the request.
    out
        The file to write for the owner. Only the new device can decrypt it.
    """
    recovery = _read(request, RecoveryRequest, "request", "quorate key recover --id ID")
    owner = _id(account, "id")
    given = _run(lambda steps: steps.give(recovery, code, owner))
    path = out or Path(f"{given.holder.hex()[:8]}.share")
    write_whole(path, encode(given), secret=False)
    return output.answer(
        {"did": did_of(given.account), "file": str(path)},
        f"your share of {did_of(given.account)}\nis in {path}: send it to the owner",
    )


def recover(
    *shares: Path,
    account: Annotated[str, Parameter(name="--id")] = "",
    out: Path | None = None,
    holders: Annotated[str, Parameter(name="--with")] = "",
    needed: int | None = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Recover your identity on this device, and revoke its former keys.

    Run it twice: first with --id to write a request for your holders, then with the share files that they send back.

    Parameters
    ----------
    shares
        Step 2: the share files that your holders sent.
    account
        Step 1: your id. The command writes the request and prints its code.
    out
        Step 1: the file to write the request to.
    holders
        Step 2: the ids of those who will hold the next recovery key, separated by commas (default: the same people).
    needed
        Step 2: how many of them the next recovery needs (default: as many as before).
    """
    if bool(account) == bool(shares) or (out and shares) or (account and (holders or needed is not None)):
        limit = "first --id and --out to write the request; then the share files, --with and --needed"
        raise errors.ContradictoryOptions(
            "recovery has two steps, and these arguments do not match either of them",
            field="recover",
            limit=limit,
            fix="begin with quorate key recover --id ID",
        )
    if account:
        return _request(account, out or Path(REQUEST_FILE), output)
    return _finish(shares, _ids(holders, "with") if holders else [], needed, output)


def _request(account: str, path: Path, output: OutputOptions) -> int:
    named = _id(account, "id")
    require_place(path)
    request, plan = _run(lambda steps: steps.request(named))
    write_whole(path, encode(request), secret=False)
    if output.json:
        render.say_json({"file": str(path), "code": code_of(request), **_plain(plan)})
        return 0
    render.say(f"1. send {path} to {_holders(plan)}")
    render.say(f"2. call each, and read this code to them: {code_of(request)}")
    render.say(f"3. each runs: quorate key give {path.name} --code CODE --id ID, with your id from their notes")
    render.say("4. when you have their files, run here: quorate key recover FILE FILE")
    return 0


def _finish(files: tuple[Path, ...], holders: list[NodeId], needed: int | None, output: OutputOptions) -> int:
    given = [_read(path, GivenShare, "share", "quorate key give") for path in files]
    foreground.on_interruption("interrupted; the ledger may already have the new keys: run the same command again")
    # the pseudonym that keeps this device's previous identity
    account, plan, aside = _run(lambda steps: steps.recover(given, holders, needed))
    if output.json:
        render.say_json({"did": did_of(account), "aside": aside, **_plain(plan)})
        return 0
    render.say(f"you are {did_of(account)}")
    render.say("your former keys are revoked; your credits and old results are available on this device")
    render.say(f"{_holders(plan)} can restore your identity next time")
    if aside:
        render.say(f"this device's previous identity is kept: --as {aside}")
    render.say("whoever stole the former keys can still read old results; new jobs use a new vault")
    return 0


def _run(work: Callable[[KeyRecovery], Awaitable[T]]) -> T:
    async def inside() -> T:
        home = home_folder()
        genesis = load_genesis(home)
        async with api_client_for(home) as api:
            done = await work(steps := KeyRecovery(genesis, keyring_of(home), api, os.urandom))
        for warning in steps.warnings:
            render.note(f"warning: {warning}")
        return done

    return foreground.run(inside)


def _ids(text: str, field: str) -> list[NodeId]:
    return [_id(one.strip(), field) for one in text.split(",")]


def _id(text: str, field: str) -> NodeId:
    try:
        return account_of(text)
    except errors.InvalidField as error:
        fix = "pass the complete id, as quorate key list shows it to its owner"
        raise errors.InvalidField(error.message, field=field, limit=error.limit, fix=fix) from None


def _read(path: Path, kind: type[V], field: str, maker: str) -> V:
    try:
        with path.open("rb") as file:
            return decode(file.read(kind.size_max + 1), kind)
    except OSError as error:
        raise errors.UnreadableFile(
            f"cannot read {path}: {error.strerror}", field=field, fix="pass the path of an existing file"
        ) from None
    except errors.MalformedBytes:
        raise errors.UnreadableFile(
            f"{path} is not a recovery {field} file, or it is damaged", field=field, fix=f"create one with {maker}"
        ) from None


def _holders(plan: RecoveryPlan) -> str:
    return f"any {plan.needed} of {', '.join(one.holder.hex()[:8] for one in plan.shares)}"


def _plain(plan: RecoveryPlan) -> dict[str, Any]:
    return {"holders": [did_of(one.holder) for one in plan.shares], "needed": plan.needed}
