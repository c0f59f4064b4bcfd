import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import Testing

@testable import EtcdAPI
@testable import NodeRuntime

/// What kubelets and load balancers ask a member, in etcd's words.
@Suite struct ProbeTests {
    private struct Answer: Hashable {
        var status: Int
        var text: String
    }

    private static func ask(
        _ node: Node, _ path: String, _ query: String? = nil, servesClients: Bool = true
    ) async -> Answer {
        let handler = HTTPStatusService(store: NodeStore(node), servesClients: { servesClients })
            .handler
        let response: HTTP1Response = await withCheckedContinuation { continuation in
            handler(HTTP1Request(method: "GET", path: path, query: query)) {
                continuation.resume(returning: $0)
            }
        }
        return Answer(status: response.status, text: String(buffer: response.body))
    }

    @Test func pathsNameProbesAndTheirChecks() {
        #expect(Probe(path: "/livez")?.checks == [.serializableRead])
        #expect(Probe(path: "/readyz")?.checks == Probe.Check.allCases)
        #expect(Probe(path: "/readyz/linearizable_read")?.checks == [.linearizableRead])
        for path in ["/", "/health", "/livez/", "/livez/linearizable_read", "/readyz/a/b"] {
            #expect(Probe(path: path) == nil, "\(path)")
        }
    }

    @Test func aReplicaThatMissedARestoreIsNotReadyAndNotCorrupt() async throws {
        try await TestCluster.with(nodes: 3) { cluster in
            let leader = try await cluster.leader()
            let node = try #require(cluster.running[leader]?.node)
            _ = await Self.ask(node, "/readyz")
            // So that no snapshot ends the wait.
            for name in cluster.names where name != leader { await cluster.stop(name) }
            let group = KeyspaceID.default.group
            #expect(node.stateGuard.failed(.rowsNotIngested, in: group, "adopt"))
            #expect(node.context.stores[group]?.trust == .distrusted)
            #expect(node.stateGuard.trust == .trusted)
            for path in ["/health", "/readyz/replicas"] {
                let answer = await Self.ask(node, path)
                #expect(answer.status == 503 && answer.text.contains("missed the rows"), "\(path)")
            }
            let metrics = node.exporter.metricsText()
            #expect(metrics.contains("\nspine_groups_missing_restored_rows 1\n"))
            #expect(metrics.contains("\nspine_state_untrusted{keyspace=\"default\"} 0\n"))
            node.stateGuard.quarantined(group)
            #expect(node.stateGuard.trust == .distrusted)
        }
    }

    @Test func aMemberWithoutAQuorumLivesAndIsNotReady() async throws {
        try await TestCluster.with(nodes: 3) { cluster in
            let leader = try await cluster.leader()
            let node = try #require(cluster.running[leader]?.node)
            let ready = await Self.ask(node, "/readyz")
            #expect(ready == Answer(status: 200, text: "ok\n"))
            let told = await Self.ask(node, "/readyz", "verbose&exclude=data_corruption")
            #expect(told.text == "[+]serializable_read ok\n[+]linearizable_read ok\nok\n")
            let healthy = await Self.ask(node, "/health")
            #expect(healthy == Answer(status: 200, text: "{\"health\":\"true\"}"))

            // Of a member that catches up only the port for metrics is open.
            for (path, query, status) in [
                ("/livez", nil, 200), ("/readyz", nil, 503), ("/health", nil, 503),
                ("/health", "serializable=true", 200),
            ] as [(String, String?, Int)] {
                let early = await Self.ask(node, path, query, servesClients: false)
                #expect(early.status == status, "\(path) \(query ?? ""): \(early.text)")
            }

            for name in cluster.names where name != leader { await cluster.stop(name) }
            let alive = await Self.ask(node, "/livez")
            #expect(alive == Answer(status: 200, text: "ok\n"))
            let answering = await Self.ask(node, "/health", "serializable=true")
            #expect(answering.status == 200)
            let alone = await Self.ask(node, "/readyz")
            #expect(alone.status == 503)
            #expect(alone.text.contains("[+]serializable_read ok\n[-]linearizable_read failed: "))
        }
    }
}
