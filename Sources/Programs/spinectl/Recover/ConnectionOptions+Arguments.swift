extension ConnectionOptions {
    /// The options that give another command this cluster and these identities. They name files, and hold no secret.
    func arguments(identities: [String]) -> [String] {
        let given: [(name: String, value: String?)] =
            identities.map { ("--identity", $0) } + [
                ("--endpoints", namedEndpoints), ("--context", namedContext), ("--cacert", cacert),
                ("--cert", cert), ("--key", key), ("--credentials", credentials),
            ]
        return given.flatMap { name, value -> [String] in
            // A pipe cannot be read again.
            value.map { [name, $0.hasPrefix("/dev/") ? "FILE" : $0] } ?? []
        }
    }
}
