"""What the client does with a model before a job is sent, and with its outputs afterwards."""

from __future__ import annotations

import io
import os
import pickle
import subprocess
import sys
import zipfile
from pathlib import Path
from typing import Any

import pytest
from tests.support.job_drafts import draft_of
from tests.support.models import onnx_models as made
from tests.support.models.onnx_models import CLASSIFIER, ROW, np

from quorate import Job, ResourceLimits
from quorate.cli.options.job_options import JobOptions
from quorate.client.drafting.models import model_start
from quorate.client.drafting.voted_models import native_draft
from quorate.client.keys.sealing import Parties, quoted_core
from quorate.client.local.local_run import run_here
from quorate.client.models.formatting import shown_outputs
from quorate.client.models.results import difference
from quorate.client.results.array_elements import Element
from quorate.errors import ContradictoryOptions, NotAModel, TooLarge, UnsupportedOperator, UserError, WrongTensor
from quorate.execute.engine import Execution
from quorate.execute.models.native_script import write_arrays
from quorate.execute.models.numpy_arrays import packed_arrays, unpacked_arrays
from quorate.model.runs.tensors import NUMBER_BYTES
from quorate.model.runs.trap import RunStatus
from quorate.policy.facts import job_facts

pytestmark = pytest.mark.slow


def saved(save: Any, *arrays: Any, **named: Any) -> bytes:
    file = io.BytesIO()
    save(file, *arrays, **named)
    return file.getvalue()


def _bomb() -> bytes:
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        archive.writestr("x.npy", bytes(65 << 20))
    return file.getvalue()


NPY = saved(np.save, ROW)


@pytest.mark.parametrize(
    "given",
    [ROW, {"x": ROW}, NPY, saved(np.savez, ROW), saved(np.savez_compressed, x=np.asfortranarray(ROW.astype(">f4")))],
    ids=["array", "dict", "npy", "npz", "named"],
)
def test_each_form_of_an_input_gives_the_same_sealed_job(given: Any) -> None:
    draft = Job.builder().model(CLASSIFIER, given).build()
    assert draft.input == packed_arrays({"x": ROW})
    assert (draft.private, draft.proof.method, draft.model.one_in) == (True, "confirm", 20)
    assert draft.model.labels == ("health", "sport", "money")


@pytest.mark.parametrize(
    ("given", "error", "words"),
    [
        (ROW.astype("float64"), WrongTensor, r"x is float64 \[1, 8\]; limit: float32 \[rows, 8\]; fix: .*astype"),
        (ROW[0], WrongTensor, r"x is float32 \[8\]"),
        (ROW[:, :7], WrongTensor, r"x is float32 \[1, 7\]"),
        ({"y": ROW}, WrongTensor, "got y; limit: x"),
        (b"", WrongTensor, "got nothing"),
        (np.array(["a"]), WrongTensor, "plain numbers"),
        (saved(np.save, np.array([print])), WrongTensor, "Python objects"),
        (pickle.dumps(ROW), WrongTensor, "not a .npy"),
        (NPY[:-1], WrongTensor, "damaged"),
        (NPY.replace(b"(1, 8), }" + b" " * 12, b"(9999999999999, 8), }"), WrongTensor, "damaged"),
        (_bomb, TooLarge, "unpacked"),
        ("a text", WrongTensor, "no tokenizer"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_wrong_input_is_refused(given: Any, error: type[UserError], words: str) -> None:
    with pytest.raises(error, match=words):
        Job.builder().model(CLASSIFIER, given() if callable(given) else given)


@pytest.mark.parametrize(
    "options", [{"dir": (".",)}, {"env": ("A=1",)}, {"arg": ("x",)}, {"without": ("clock",)}, {"file": (__file__,)}]
)
def test_options_that_a_model_cannot_use_are_refused(options: Any, tmp_path: Path) -> None:
    (tmp_path / "x.npy").write_bytes(NPY)
    with pytest.raises(ContradictoryOptions, match="does not apply to a model"):
        draft_of(JobOptions(input=tmp_path / "x.npy", **options), ["m.onnx"])


@pytest.mark.parametrize(
    ("options", "run_ms", "fuel"),
    [({}, 30_000, 15 * 10**10), ({"run_seconds": 60}, 60_000, 3 * 10**11), ({"fuel": 3 * 10**11}, 100_000, 3 * 10**11)],
)
def test_a_provider_can_charge_only_for_the_short_time_of_a_model(
    options: Any, run_ms: int, fuel: int, tmp_path: Path
) -> None:
    (tmp_path / "x.npy").write_bytes(NPY)
    (tmp_path / "m.onnx").write_bytes(CLASSIFIER)
    limits = draft_of(JobOptions(input=tmp_path / "x.npy", **options), [str(tmp_path / "m.onnx")]).limits
    assert (limits.run_ms, limits.fuel) == (run_ms, fuel)


@pytest.mark.parametrize(
    ("given", "fuel"), [({"memory_bytes": 1 << 30}, 15 * 10**10), ({"run_ms": 60_000}, 3 * 10**11), ({"fuel": 7}, 7)]
)
def test_limits_without_fuel_leave_a_model_all_of_its_time(given: Any, fuel: int) -> None:
    assert Job.builder().model(CLASSIFIER, ROW).limits(ResourceLimits(**given)).build().limits.fuel == fuel


def test_text_is_read_with_the_tokenizer_beside_the_model_and_cut_to_its_length(tmp_path: Path) -> None:
    (path := tmp_path / "reader.onnx").write_bytes(made.reader(3))
    (tmp_path / "tokenizer.json").write_text(made.TOKENIZER)
    short, long = model_start(path, "goal doctor"), model_start(path, b"a goal, a goal")
    assert [unpacked_arrays(one.tensors)["input_ids"].tolist() for one in (short, long)] == [[[2, 1, 0]], [[0, 2, 0]]]
    assert (short.is_cut, long.is_cut) == (False, True)
    (tmp_path / "tokenizer.json").write_text("{}")
    with pytest.raises(NotAModel, match=r"^tokenizer"):
        model_start(path, "goal")


def test_a_text_is_cut_only_if_that_is_allowed_and_the_job_does_not_say_so() -> None:
    model, text = made.reader(3, tokenizer=made.TOKENIZER), "goal goal goal doctor"
    with pytest.raises(TooLarge, match=r"longer than the model accepts.*--allow cut-text"):
        Job.builder().model(model, text).build()
    cut = Job.builder().model(model, text).allow("cut-text").build()
    assert cut.fingerprint == Job.builder().model(model, "goal goal goal").build().fingerprint
    assert quoted_core(cut, Parties(*[bytes(32)] * 3), 0).demands.allow == ()


def test_a_text_may_be_saved_as_windows_does() -> None:
    model, text = made.reader(tokenizer=made.TOKENIZER), "doctor goal"
    files = [text.encode(coding) for coding in ("utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32")]
    assert len({model_start(model, file).tensors for file in files}) == 1
    with pytest.raises(WrongTensor, match="save a text as UTF-8"):
        model_start(model, "café doctor".encode("cp1252"))


def test_a_model_with_its_own_tokenizer_runs_here() -> None:
    draft = Job.builder().model(made.reader(tokenizer=made.TOKENIZER), "my doctor, the doctor of the goal").build()
    (run,) = run_here(draft).elements
    assert shown_outputs(run, draft.model.labels).element.written == b"topic: health\n"


def test_a_model_cannot_make_an_error_long() -> None:
    ports = [made.port("x", made.FLOAT, ["n" * 100_000])], [made.port("y", made.FLOAT, None)]
    with pytest.raises(WrongTensor) as refusal:
        Job.builder().model(made.model([made.node("Identity", ["x"], ["y"])], *ports), ROW)
    assert len(str(refusal.value)) < 400


def test_an_unsupported_operator_is_named_before_anything_is_sent() -> None:
    with pytest.raises(UnsupportedOperator, match="'Teleport'"):
        Job.builder().model(made.one_step("Teleport"), ROW)


def test_a_model_that_attacks_its_reader_ends_only_a_worker() -> None:
    with pytest.raises((NotAModel, TooLarge, WrongTensor)):
        Job.builder().model(made.reader(2**40, tokenizer=made.TOKENIZER), "goal")
    empty_nodes = b"\x08\x09\x3a\x80\x80\x80\x20" + b"\x0a\x00" * (1 << 25)
    with pytest.raises((NotAModel, TooLarge)):
        Job.builder().model(empty_nodes, ROW)


def test_a_model_with_random_numbers_is_never_run_again() -> None:
    noise = made.one_step("RandomNormalLike")
    assert Job.builder().model(noise, ROW).build().model.one_in == 0
    with pytest.raises(ContradictoryOptions, match="random"):
        Job.builder().model(noise, ROW, one_in=1)


@pytest.mark.parametrize(
    ("given", "words"),
    [
        ({"y": np.float32([100, 0.05, np.nan]), "n": [3]}, ""),
        ({"y": np.float32([100, 0.2, np.nan]), "n": [3]}, "1 of 3 numbers of 'y' differ, such as 0.2 instead of 0"),
        ({"y": np.float32([np.nan, np.inf, 0]), "n": [3]}, "3 of 3"),
        ({"y": np.float32([100, 0, np.nan]), "n": [4]}, "4 instead of 3"),
        ({"y": np.float32([[100, 0, np.nan]]), "n": [3]}, "shapes"),
        ({"n": [3]}, "names"),
    ],
)
def test_a_result_may_differ_only_in_its_last_digits(given: Any, words: str) -> None:
    own = Execution(status=RunStatus.SUCCESS, output=packed_arrays({"y": np.float32([100, 0, np.nan]), "n": [3]}))
    found = difference(packed_arrays(given), own)
    assert words in found
    assert bool(found) == bool(words)
    assert difference(b"garbage", own)
    assert difference(own.output, Execution(status=RunStatus.NONZERO_EXIT))


@pytest.mark.parametrize("dtype", NUMBER_BYTES)
def test_every_type_and_shape_is_compared_and_shown(dtype: str) -> None:
    for shape in ((), (0, 2), (20, 2)):
        zeros, ones = (packed_arrays({"y": np.full(shape, number, dtype)}) for number in (0, 1))
        assert bool(difference(zeros, Execution(status=RunStatus.SUCCESS, output=ones))) == (0 not in shape)
        assert shown_outputs(Element(0, "success", 0, ones), ("no", "yes")).element.written.startswith(b"y: ")


def test_outputs_are_short_and_their_names_are_not_trusted() -> None:
    arrays = {
        "topic": np.float32([[0, 1], [1, 0]]),
        "n": [[1, 2], [3, 4]],
        "../.ssh\x1b": np.arange(99.0),
        "ssh": [0] * 17,
    }
    run = Element(0, "success", 0, packed_arrays(arrays))
    shown = shown_outputs(run, ("no", "yes")).element
    lines = shown.written.decode().splitlines()
    assert lines[:2] == ["topic: yes, no", "n: 1 2; 3 4"]
    assert lines[2].endswith(": float64 [99], from 0 to 98")
    assert b"\x1b" not in shown.written
    assert list(shown.files) == ["ssh.npy", "ssh-1.npy"]
    assert np.load(io.BytesIO(shown.files["ssh.npy"])).tolist() == list(range(99))
    assert len(shown_outputs(run, (), save_all=True).element.files) == 4
    many = Element(0, "success", 0, packed_arrays({str(number): [1] for number in range(30)}))
    assert shown_outputs(many, ()).element.written.endswith(b"5: 1\nand 24 more outputs\n")


def test_a_machine_without_the_extra_says_how_to_install_it() -> None:
    code = (
        "import sys; sys.modules['onnxruntime'] = None; from quorate.cli.main import main; sys.exit(main(sys.argv[1:]))"
    )
    done = subprocess.run([sys.executable, "-c", code, "run", "m.onnx", "--input", os.devnull], capture_output=True)
    assert done.returncode == 69
    assert b"pip install 'quorate[models]', or in a checkout" in done.stderr


def test_a_picture_a_sound_and_a_text_for_a_voice_name_the_command_that_takes_them() -> None:
    ports = [made.port(name, made.INT64, None) for name in ("input", "input_lengths", "scales", "output")]
    voice = made.model([made.node("Neg", ["input"], ["output"])], ports[:3], ports[3:])
    for model, given, said in (
        (CLASSIFIER, b"\xff\xd8\xff\xe0", "a picture.*run classify-image"),
        (CLASSIFIER, b"RIFF\0\0\0\0WAVE", "a sound.*run transcribe"),
        (voice, "Good morning", "phonemes.*run piper-tts"),
    ):
        with pytest.raises(WrongTensor, match=said):
            model_start(model, given)


@pytest.mark.parametrize(("head", "form"), [(b"GGUF\3", "GGUF"), ((80).to_bytes(8, "little") + b'{"w"', "safetensors")])
def test_bare_weights_are_named_whatever_their_size(head: bytes, form: str, tmp_path: Path) -> None:
    (path := tmp_path / "weights").write_bytes(head)
    os.truncate(path, 1 << 30)
    for give in (Job.builder().wasm, lambda source: model_start(source, ROW)):
        with pytest.raises(NotAModel, match=f"a {form} file.*quorate run"):
            give(path)


def test_the_script_of_a_vote_writes_the_same_bytes_as_a_worker() -> None:
    arrays = {f"größe {size}": np.ones(size, "uint8") for size in (0, 23, 24, 255, 256, 65_535, 65_536)}
    arrays |= {dtype: np.ones((), dtype) for dtype in NUMBER_BYTES}
    assert saved(write_arrays, arrays) == packed_arrays(arrays)


def test_a_policy_learns_the_model_of_a_vote() -> None:
    draft = Job.builder().model(CLASSIFIER, ROW).replication(3).build()
    facts = job_facts(quoted_core(native_draft(draft), Parties(*[bytes(32)] * 3), 0))
    assert (facts["kind"], facts["voted_model"]) == ("native", draft.program.digest.hex())
