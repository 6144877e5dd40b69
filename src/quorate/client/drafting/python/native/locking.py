"""Turns the packages that a script wants into one wheel each. What has no wheel gives way if it can, and is named."""

from __future__ import annotations

import re
from collections.abc import Iterator

from msgspec.structs import replace

from quorate.client.drafting.excluded_files import some
from quorate.client.drafting.python.native.imported_packages import WantedPackages, is_wheel
from quorate.client.drafting.python.native.uv import FoundWheel, Uv, UvAnswer, UvQuestion
from quorate.client.drafting.python.packages.known import HEADLESS, WELL_KNOWN
from quorate.errors import InvalidField, MissingPackage
from quorate.execute.native.rootfs import PYTHON_VERSION

PLATFORM = f"Python {PYTHON_VERSION} on Linux x86-64"
_NO_WHEEL = re.compile(r"(?:Wheels are (?:required|available) for|found wheels for) `([\w-]+)")
_DEPENDS = re.compile(r"\S+ depends? on ([\w-]+)[<>=!~]\S*[\w*]")
_ABSENT = re.compile(r"([\w-]+)(?:\[\S*\])? was not found in|there (?:is|are) no versions? of ([\w-]+)")


class Locking:
    """numpy 1 has no wheel for this Python. Libraries of its time do not say that numpy 2 breaks them, so their
    versions give way with it."""

    def __init__(self, wanted: WantedPackages, uv: Uv) -> None:
        self._wanted = wanted
        self._declared = wanted.declared
        self._uv = uv
        self._excluded = {"quorate"}
        self._loosened: set[str] = set()
        self.notes: list[str] = []

    def wheels(self) -> dict[str, FoundWheel]:
        """By package. Raises a UserError, or a WorldError if the index fails."""
        answer = self._uv.answer(self._question())
        while self._must_ask_again(answer):
            answer = self._uv.answer(self._question())
        if answer.refusal:
            raise self._error(answer.refusal)
        wheels = {name: self._checked(name, found) for name, found in sorted(answer.packages.items())}
        self._drop_cuda(wheels)
        if others := some(list(self._other_versions(wheels))):
            self.notes.append(f"your versions have no wheels that fit {PLATFORM}, so it uses {others}")
        if ruled_out := some(list(self._ruled_out(wheels))):
            self.notes.append(f"it uses what the project asks for, not what your Python has: {ruled_out}")
        self._uv.keep()
        return wheels

    def _must_ask_again(self, answer: UvAnswer) -> bool:
        needed = {*answer.packages, *_absent(answer.refusal)}
        if unbound := (needed & self._declared.own_indexes.keys()) - self._wanted.extras.keys():
            self._wanted.extras |= {name: set() for name in unbound}  # or uv would take them from another index
            return True
        return self._gives_way(answer.refusal) if answer.refusal else self._replaces(answer) or self._frees(answer)

    def _question(self) -> UvQuestion:
        addresses = {name: f" @ {address}" for name, address in self._declared.addresses.items() if is_wheel(address)}
        requirements = [
            f"{name}[{','.join(sorted(extras))}]{addresses.get(name, self._bounds(name))}"
            for name, extras in sorted(self._wanted.extras.items())
        ]
        limits = {name: self._bounds(name) for name in self._declared.bounds} | addresses
        constraints = [name + limit for name, limit in sorted(limits.items()) if limit]
        excludes = sorted(self._excluded | (self._declared.addresses.keys() - addresses.keys()))
        preferred = self._wanted.preferred
        if preferred.get("numpy", "").startswith("1."):
            preferred = {name: version for name, version in preferred.items() if name not in WELL_KNOWN}
        declared = self._declared
        return UvQuestion(
            requirements, constraints, excludes, preferred, declared.options, declared.overrides, declared.own_indexes
        )

    def _bounds(self, name: str) -> str:
        """What gives way keeps its lower bounds, or uv would go back by years to a version that has a wheel."""
        if name not in self._loosened:
            return self._asked(name)
        return ",".join(f">={least}" for least in re.findall(r"(?:[=~>]=|>)(\d+(?:\.\d+)*)", self._asked(name)))

    def _asked(self, name: str) -> str:
        return ",".join(sorted({str(one) for need in self._declared.bounds.get(name, ()) for one in need.specifier}))

    def _gives_way(self, refusal: str) -> bool:
        """A project's pins are often for an older Python. Those of a block are meant for this script, so they stand."""
        wanted, declared = self._wanted, self._declared
        unbuilt = _NO_WHEEL.findall(refusal)
        if any(map(self._carries, (*unbuilt, *_absent(refusal)))):
            return True
        named = set(re.findall(r"[\w-]+", refusal))
        # A newer version may need newer ones of others.
        blamed = unbuilt or [name for name in sorted(named) if self._loosened & named or "+" in self._bounds(name)]
        for name in (*blamed, *(sorted(named) if unbuilt else ())):
            if self._asked(name) and name in declared.names and name not in (*declared.block, *self._loosened):
                self._loosened |= WELL_KNOWN.difference(declared.block) if name == "numpy" else {name}
                return True
        for name in sorted(wanted.optional & wanted.extras.keys() & named) if unbuilt or _absent(refusal) else ():
            del wanted.extras[name]
            self.notes.append(f"{name} is left out: {self._error(refusal).message}")
            return True
        return False

    def _carries(self, name: str) -> bool:
        if name in self._excluded or not (name in self._wanted.carried or self._wanted.carry(name)):
            return False
        self._excluded.add(name)
        return True

    def _frees(self, answer: UvAnswer) -> bool:
        """Without a word, uv goes back by years to a version that does not need a package without a wheel."""
        question = self._question()
        rare = [line for line in question.requirements if line.partition("[")[0] not in WELL_KNOWN and "==" not in line]
        alone = self._uv.answer(replace(question, requirements=rare, follows_needs=False))
        for name, (newest, *_) in alone.packages.items():
            if (version := answer.packages[name][0].wheel.version) == newest.wheel.version:
                continue
            refusal = self._uv.answer(replace(question, requirements=[f"{name}=={newest.wheel.version}"])).refusal
            if any(map(self._carries, _NO_WHEEL.findall(refusal))):
                return True
            if refusal:
                fault = self._error(refusal)
                self.notes.append(f"it uses {name} {version}, not {newest.wheel.version}: {fault.message}; {fault.fix}")
        return False

    def _replaces(self, answer: UvAnswer) -> bool:
        """Another package may have asked for OpenCV with windows."""
        names = HEADLESS.keys() & answer.packages.keys() - self._excluded
        for name in names:
            self._excluded.add(name)
            self._wanted.add(HEADLESS[name])
        return bool(names)

    def _error(self, refusal: str) -> MissingPackage:
        # A conflict also names the old versions without wheels that uv has tried.
        asked = {name: f"{name}{self._bounds(name)}" for name in self._declared.bounds if self._bounds(name)}
        clashes = [found for found in _DEPENDS.finditer(refusal) if found[1] in asked]
        if clashes:
            what = f"their versions conflict: {clashes[-1][0]}, but you ask for {asked[clashes[-1][1]]}"
            fix = "allow more versions of one of them"
        elif names := _NO_WHEEL.findall(refusal):
            what = f"{names[0]}{self._bounds(names[0])} has no wheel for {PLATFORM}"
            fix = "allow a version that has one; if it is pure Python, install it here; or use --container"
        elif names := _absent(refusal):
            what = f"the package index has no {names[0]}{self._bounds(names[0])}"
            fix = "check its name and version, or name its file: NAME @ file:PATH.whl"
        else:
            steps = re.split(r"(?:And b|B)ecause ", refusal.partition(" hint: ")[0])[1:] or [refusal]
            causes = dict.fromkeys(step.partition(", we can conclude")[0][:200] for step in (steps[0], steps[-1]))
            what = f"their versions conflict: {', and '.join(causes)}"
            fix = "allow more versions of one of them"
        return MissingPackage(what, field="dependencies", fix=fix)

    def _checked(self, name: str, found: list[FoundWheel]) -> FoundWheel:
        best = found[0].wheel
        place, text = self._declared.hashes(name, best.version)
        if "#sha256=" in (address := self._declared.addresses.get(name, "")):
            place, text = "its address", address
        for one in found:
            if "sha256" not in text or one.wheel.sha256.hex() in text.lower():
                return one
        if "--hash" in text or any(one.wheel.file_name in text.replace("%2B", "+") for one in found):
            what = f"{best.file_name} has the SHA-256 {best.sha256.hex()[:16]}..., which is not that in {place}"
            raise InvalidField(what, field="dependencies", fix=f"if you trust the file, lock again for {PLATFORM}")
        self.notes.append(f"{place} lacks wheels for {PLATFORM}, so their hashes are those of the index")
        return found[0]

    def _drop_cuda(self, wheels: dict[str, FoundWheel]) -> None:
        """xgboost loads NCCL only for several GPUs. torch does not start without its CUDA libraries."""
        cuda = [name for name in wheels if name.startswith("nvidia-") and name not in self._wanted.extras]
        size = f"{sum(wheels[name].wheel.size_bytes for name in cuda) / 1e6:,.0f} MB"
        if "xgboost" in wheels and len(cuda) == 1 and "nccl" in cuda[0]:
            del wheels[cuda[0]]
            if self._uv.new:
                self.notes.append(f"xgboost's {cuda[0]} ({size}) is left out, because a job has no GPU")
        elif cuda:
            fix = "name a build for CPUs; for torch, set UV_TORCH_BACKEND=cpu"
            self.notes.append(f"each provider fetches {size} for CUDA, though a job has no GPU; fix: {fix}")

    def _other_versions(self, wheels: dict[str, FoundWheel]) -> Iterator[str]:
        for name, found in sorted(wheels.items(), key=lambda item: item[0] not in self._wanted.named):
            version = found.wheel.version.partition("+")[0]
            own = self._wanted.preferred.get(name, version)
            if not self._declared.allows(name, found.wheel.version):
                yield f"{name} {version} (not {self._asked(name)})"
            elif own != version and self._declared.allows(name, own) and name not in self._declared.addresses:
                yield f"{name} {version} (not {own})"

    def _ruled_out(self, wheels: dict[str, FoundWheel]) -> Iterator[str]:
        for name in dict.fromkeys(self._wanted.named):
            own = self._wanted.preferred.get(name)
            if own and name in wheels and name not in self._loosened and not self._declared.allows(name, own):
                yield f"{name} {wheels[name].wheel.version} (not {own})"


def _absent(refusal: str) -> list[str]:
    return ["".join(names) for names in _ABSENT.findall(refusal)]
