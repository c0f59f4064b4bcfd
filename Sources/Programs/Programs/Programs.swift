// This target has no code. Building it links `spined` and `spinectl` in one run of SwiftPM.
