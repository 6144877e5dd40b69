"""Runs ONNX models with onnxruntime. The whole package needs the extra `models`.

`graph_checks` checks a model and describes its inputs and outputs, `onnxruntime_session` runs it, `tokenizer` turns
text into its input, and `numpy_arrays` converts arrays to and from bytes.
"""
