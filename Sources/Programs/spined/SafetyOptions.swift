import ArgumentParser
import NodeRuntime
import Primitives

/// The flags that turn protections off (docs/security.md).
struct SafetyOptions: ParsableArguments {
    @Flag(help: "Serve other hosts without authenticating them, as etcd does.")
    var insecure = false
    @Flag(
        help:
            "For invented data only: the clinical rules warn instead of refusing, and prescriptions need no valid signature."
    )
    var sandbox = false
    @Flag(
        help:
            "Allow http:// client and FHIR URLs on a network, because a proxy or service mesh ends TLS and nobody else can read that hop. Other hosts must still authenticate."
    )
    var externalTls = false

    /// The start is refused, and not the request, because a request has sent its password by then.
    func requireEncryption(of listeners: [HostPort], _ flag: String) throws(ConfigurationError) {
        guard !insecure, !externalTls, let url = listeners.first(where: \.isUnprotected) else {
            return
        }
        throw ConfigurationError(
            "\(flag): \(url) is not on loopback, so passwords, tokens and records would cross the network in clear text. "
                + "Use https:// with --cert-file and --key-file (spinectl cert create makes the files), "
                + "or give --external-tls if a proxy or service mesh ends TLS in front of this member"
        )
    }

    var metrics: String {
        MetricLine.text([
            .gauge("spine_insecure", "1 if this member runs with --insecure.", insecure),
            .gauge("spine_sandbox", "1 if this member runs with --sandbox.", sandbox),
        ])
    }
}
