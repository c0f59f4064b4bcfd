import RecordModel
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
}
