"""`quorate key`: manages the user's keys, vaults and pseudonyms. A `door` is the API address of a tenant's node."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli.access import key_recovery
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.client.keys.keyring import SHARED_MARK, keyring_of
from quorate.client.pseudonyms import ALLOWANCE_MICRO, fund_pseudonym, identities, new_pseudonym
from quorate.home.config import home_folder

EXAMPLE = "quorate key new clinic\nquorate run sales.py --file sales.csv --as clinic"
# what can still link a pseudonym to its owner
LINKS = (
    "No key or name links it to your other identities. But every job names its node, so it hides you only among that "
    "node's users. The node sees where you call from, and providers see what you run."
)
Purpose = Annotated[
    str, Parameter(help="The name of the pseudonym, such as its purpose. It never leaves your machine.")
]

app = App(
    name="key",
    help="Show, back up or recover your keys, or create a pseudonym.",
    help_epilogue=epilogue(f"{EXAMPLE}\nquorate key list", errors.MissingKey, *SYSTEM_ERRORS),
)


@app.command(help_epilogue=epilogue(EXAMPLE, errors.InvalidField, errors.NameTaken, errors.MissingKey, *SYSTEM_ERRORS))
def new(name: Purpose, /, *, for_tenant: bool = False, output: OutputOptions = PLAIN) -> int:
    """Create a pseudonym: a second identity, which you select with --as.

    If you have your own node, it pays the pseudonym's first credits.

    Parameters
    ----------
    for_tenant
        Contact no node and pay nothing. Use this if the pseudonym will join a tenant, because a payment would link it
            to your node.
    """
    view = new_pseudonym(name)
    paid_micro = 0
    money = f"none yet: quorate tenant join INVITATION --as {name}"
    if not for_tenant and (home_folder() / "node").is_dir():
        try:
            foreground.run(lambda: fund_pseudonym(name))
            paid_micro = ALLOWANCE_MICRO
            money = f"{render.money(ALLOWANCE_MICRO)}, from the account of your node"
        except errors.TooFewCredits as shortage:
            money = f"none yet, because your node has too few: {shortage.fix}"
        except errors.QuorateError as error:
            error.extend_fix(f"the keys were created, so afterwards run quorate key fund {name}")
            raise
    if output.json:
        render.say_json({"name": name, "did": view.did, "user": view.user, "credits_micro": paid_micro, "note": LINKS})
        return 0
    render.say(f"{name} is {view.did}")
    render.say(f"credits: {money}")
    render.say_filled(LINKS)
    return 0


@app.command(help_epilogue=epilogue("quorate key fund clinic", errors.TooFewCredits, errors.MissingKey, *SYSTEM_ERRORS))
def fund(name: Purpose, /, *, output: OutputOptions = PLAIN) -> int:
    """Send a pseudonym more credits from your node's account.

    A payment from your own account would link the pseudonym to you.
    """
    foreground.run(lambda: fund_pseudonym(name))
    return output.answer(
        {"name": name, "credits_micro": ALLOWANCE_MICRO}, f"your node sent {render.money(ALLOWANCE_MICRO)} to {name}"
    )


@app.command(name="list", help_epilogue=epilogue("quorate key list", errors.MissingKey))
def listing(*, output: OutputOptions = PLAIN) -> int:
    """List your identities and their vaults, without contacting a node."""
    views = identities()
    if output.json:
        render.say_json({"keys": views})
        return 0
    rows = (
        (one.name or "(first)", one.did, ", ".join(Path(file).name for file in one.vaults), one.door or "own node")
        for one in views
    )
    render.say_table(("as", "id", "vaults", "node"), rows)
    return 0


@app.command(
    help_epilogue=epilogue("quorate key show\nquorate key show --as clinic", errors.MissingKey, *SYSTEM_ERRORS)
)
def show(*, output: OutputOptions = PLAIN) -> int:
    """Print your id, which others need to give you a grant.

    The command also stores your public key for grants at the node.
    """
    did = foreground.with_client(lambda client: client.grants.address())
    return output.answer({"did": did}, did)


@app.command(help_epilogue=epilogue("quorate key signer", errors.WrongKey, errors.UnreadableFile))
def signer(*, output: OutputOptions = PLAIN) -> int:
    """Print the id under which you sign bundles.

    The signing key is created on first use. No network is needed.
    """
    from quorate.bundle.signatures import did_of_key
    from quorate.publishing.signing_key import find_key_file, load_signing_key

    did = did_of_key(load_signing_key())
    if not output.json:
        render.note(f"the key is in {find_key_file()}; keep a private copy of it")
    return output.answer({"did": did, "file": str(find_key_file())}, did)


@app.command(help_epilogue=epilogue("quorate key rotate\nquorate key rotate --as clinic", errors.MissingKey))
def rotate(*, output: OutputOptions = PLAIN) -> int:
    """Create a new vault (the secret that decrypts your jobs) for future jobs.

    Your identity, credits and pseudonyms do not change.
    """
    keyring = keyring_of(home_folder())
    keyring.identity()
    older = list(map(str, keyring.vault_files().values()))
    path = keyring.rotate(os.urandom)
    if output.json:
        render.say_json({"vault": str(path), "older": older})
        return 0
    render.say(f"new jobs are sealed with {path}")
    render.say_filled(
        "Copy it to your other machines and your backup. The older vaults beside it still decrypt their jobs. If you "
        "delete every copy of a vault, you can never read its results again."
    )
    if (keyring.folder / SHARED_MARK).exists():
        render.say_filled("Your holders' recovery shares cannot restore this vault until after your next key recover.")
    return 0


_REFUSED = (errors.MissingKey, errors.WrongKey, errors.UnknownAccount, errors.PolicyRefused, *SYSTEM_ERRORS)
_RECOVER = "quorate key recover --id ID\nquorate key recover ann.share ben.share"
app.command(key_recovery.hold, help_epilogue=epilogue("quorate key hold", *_REFUSED))
app.command(
    key_recovery.share,
    help_epilogue=epilogue(
        "quorate key share --with ID,ID,ID --needed 2", errors.InvalidField, errors.NameTaken, *_REFUSED
    ),
)
app.command(
    key_recovery.give,
    help_epilogue=epilogue(
        "quorate key give recovery.request --code ABCD-EFGH-JKLM-NPQR --id ID", errors.NotAllowed, *_REFUSED
    ),
)
app.command(
    key_recovery.recover, help_epilogue=epilogue(_RECOVER, errors.TooFewSignatures, errors.NotAllowed, *_REFUSED)
)
