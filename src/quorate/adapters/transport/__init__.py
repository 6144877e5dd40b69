"""Messages between nodes. `zenoh` implements `quorate.ports.Transport`. From the top down:

    zenoh          the port; `reliable_stream` repeats what was lost, `paced_stream` limits what is under way, and
                   `blob_ranges` fetches blobs
    mesh_base      who is there (`reachability`) and who sent a frame: `direct_mesh`, or `hubs` and `relayed_frames`
    zenoh_session  the library and its threads (`send_queue`); `session_options`, `key_names`

`limits` holds what every transport needs. Importing this package imports no transport.
"""
