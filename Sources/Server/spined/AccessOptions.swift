import AccessControl
import ArgumentParser
import Logging
import NHSRecords
import NodeRuntime
import StoreAPI

/// The flags of access control. Users, roles and limits are the cluster's, and `spinectl` sets them.
struct AccessOptions: ParsableArguments {
    @Option(help: "Seconds for which a login token stays valid without being used.")
    var authTokenTtl: UInt64 = 300

    func validate() throws {
        guard 1...43_200 ~= authTokenTtl else {
            throw ValidationError("--auth-token-ttl: \(authTokenTtl) must be from 1 to 43200")
        }
    }

    func start(node: Node, store: any Store, logger: Logger) async throws -> AccessController {
        let access = try AccessController(
            store: store, tokenIdleSeconds: authTokenTtl, summaryPrefix: NHSService.summaryPrefix,
            connections: { node.forwarding.client(of: $0, isLasting: false) }, logger: logger)
        await access.start()
        node.decisions.deliver { [weak access] in access?.record(decision: $0, in: $1, $2) }
        node.addMetrics { access.metrics() }
        return access
    }
}
