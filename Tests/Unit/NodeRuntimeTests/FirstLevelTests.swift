import RecordModel
import StoreAPI
import Testing

@testable import NodeRuntime

/// The level at which the members of a new cluster begin to serve.
@Suite(.timeLimit(.minutes(2))) struct FirstLevelTests {
    @Test(arguments: [ClusterLevel.oldest, .latest])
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

    @Test func aFounderWithoutAMajorityHasTheOldestLevel() async throws {
        let cluster = try TestCluster(nodes: 3)
        try await cluster.start("n1")
        let node = try #require(cluster.running["n1"]?.node)
        #expect(node.level.clusterLevel == .oldest)
        #expect(try DataDirectory.readIdentity(in: node.level.directory.path).level == .oldest)
        await cluster.remove()
    }

    @Test(arguments: [false, true])
    func aLowerStoredLevelRisesWithoutAnAbsentMember(isHeld: Bool) async throws {
        let cluster = try TestCluster(nodes: 3)
        cluster.levelMax = .oldest
        do {
            for name in ["n1", "n2"] { try await cluster.start(name) }
            let node = try #require(cluster.running["n1"]?.node)
            await node.caughtUp()
            var state: UpgradeState
            repeat {
                state = try await node.level.upgradeState(linearizable: true).get()
            } while try await !node.level.write(level: ClusterLevel(3), isHeld: isHeld, over: state)
                .get()
            repeat {
                try await Task.sleep(for: .milliseconds(20))
                state = try await node.level.upgradeState(linearizable: true).get()
                #expect(state.record.level == .oldest && node.level.clusterLevel == .oldest)
            } while state.record.stored != .oldest
            #expect(state.record.isHeld == isHeld)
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
