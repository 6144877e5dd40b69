"""Models: ONNX graphs, run by onnxruntime. All of this needs the extra `models`.

`graph` checks a model and gives its `outline`, `onnxruntime_session` runs it, `text` turns text into its input, and
`numpy_arrays` converts arrays to and from their bytes.
"""
