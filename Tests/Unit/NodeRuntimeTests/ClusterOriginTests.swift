import Foundation
import MultiRaft
import PeerProtocol
import Primitives
import Testing
import WireProtocol

@testable import NodeRuntime

@Suite struct ClusterOriginTests {
    private static func configuration(
        name: String = "a", path: String = "d", idleGroups: Int = 0
    ) throws(ConfigurationError) -> NodeConfiguration {
        var configuration = try NodeConfiguration(
            name: name, dataDirectory: path, listenClientURLs: "http://h:9",
            advertiseClientURLs: "http://h:9", listenPeerURLs: "http://h:1",
            initialAdvertisePeerURLs: "http://h:1",
            initialCluster: "\(name)=http://h:1,b=http://h:2,c=http://h:3", clusterState: "new",
            clusterToken: "t", zone: "z", heartbeatMilliseconds: 100, electionMilliseconds: 1000)
        configuration.idleGroups = idleGroups
        return configuration
    }

    @Test func comesBackAsItWasWritten() throws {
        try withTemporaryDirectory { path in
            #expect(try ClusterOrigin.read(in: path) == nil)
            let founder = ClusterOrigin(
                founding: try Self.configuration(name: "a b", idleGroups: 7))
            #expect(founder.isFounder && founder.founders.count == 3)
            try founder.write(in: path)
            #expect(try ClusterOrigin.read(in: path) == founder)

            let roster = ClusterRoster(
                cluster: founder.cluster, idleGroups: 7, founders: founder.founders,
                membership: Membership(
                    members: founder.members + [
                        ClusterMember(NodeID(9), role: .voter, addresses: ["http://h:4"])
                    ]), revision: 5, started: founder.founders)
            let joiner = ClusterOrigin(joining: roster, as: NodeID(9), name: "d")
            #expect(!joiner.isFounder && joiner.founders == founder.founders)
            try joiner.write(in: path)
            #expect(try ClusterOrigin.read(in: path) == joiner)
        }
    }

    /// With other founders a replica could take a minority for a majority.
    @Test func everyFlippedByteIsNoticed() throws {
        try withTemporaryDirectory { path in
            try ClusterOrigin(founding: try Self.configuration()).write(in: path)
            let file = URL(fileURLWithPath: "\(path)/origin")
            let whole = try Data(contentsOf: file)
            for position in whole.indices {
                var damaged = whole
                damaged[position] ^= 1
                try damaged.write(to: file)
                #expect(throws: ConfigurationError.self, "byte \(position)") {
                    try ClusterOrigin.read(in: path)
                }
            }
        }
    }

    @Test func aRemovedMemberIsToldWhyItDoesNotStart() throws {
        try withTemporaryDirectory { path in
            try ClusterOrigin(founding: try Self.configuration()).write(in: path)
            try ClusterOrigin.markRemoved(in: path, why: "member ab has been removed")
            do throws(ConfigurationError) {
                _ = try ClusterOrigin.read(in: path)
                Issue.record("it starts")
            } catch {
                #expect(error.description.hasPrefix("member ab has been removed"))
                #expect(error.description.contains("etcdctl member add"))
            }
        }
    }

    @Test func twoNodesDoNotTakeTurnsOnOneDirectory() throws {
        let origin = ClusterOrigin(founding: try Self.configuration())
        try origin.check(try Self.configuration())
        #expect(throws: ConfigurationError.self) { try origin.check(Self.configuration(name: "x")) }
        #expect(throws: ConfigurationError.self) {
            try origin.check(Self.configuration(idleGroups: 3))
        }
    }
}
