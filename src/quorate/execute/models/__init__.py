"""Models: ONNX graphs, run by onnxruntime. All of this needs the extra `models`.

`graph_checks` checks a model and gives its `signature`, `onnxruntime_session` runs it, `tokenizer` turns text into its
input, and `numpy_arrays` converts arrays to and from their bytes.
"""
