import RecordModel
import StoreAPI
import Testing

@testable import NodeRuntime

/// The level at which the members of a new cluster begin to serve.
@Suite(.timeLimit(.minutes(2))) struct FirstLevelTests {
    @Test(arguments: [ClusterLevel.one, .three, .latest])
    func itIsTheLowestThatAFounderOffers(lowest: ClusterLevel) async throws {
        let cluster = try TestCluster(nodes: 2)
        do {
            try await cluster.start("n1")
            cluster.levelMax = lowest
            try await cluster.start("n2")
            for running in cluster.running.values {
                await running.node.caughtUp()
                #expect(running.node.level.clusterLevel == lowest)
            }
        } catch {
            Issue.record(error)
        }
        await cluster.remove()
    }

    /// Members register only after the level has been stored.
    @Test func aKeyspaceThatIsCreatedAtOnceGetsItsReplica() async throws {
        let cluster = try TestCluster(nodes: 1)
        try await cluster.start("n1")
        let store = NodeStore(try #require(cluster.running["n1"]?.node))
        let keyspace = try #require(KeyspaceID(name: "early"))
        let context = RequestContext(
            HTTPRequestOrigin(peer: nil, requestID: nil), keyspace: .system)
        let result = await store.change(.create(keyspace, replicas: 1, allowsFewer: false), context)
        #expect(throws: Never.self) { try result.get() }
        await cluster.remove()
    }
}
