import ResourceLimits
import Testing

/// Limits that are derived from the cgroup and from RLIMIT_NOFILE.
@Suite struct SizingTests {
    private func limit(groups: String, mounts: String, _ files: [String: String]) -> Int? {
        var files = files
        files["/proc/self/cgroup"] = groups
        files["/proc/self/mountinfo"] = mounts
        return CgroupMemory.limitBytes { files[$0] }
    }

    @Test func version2TakesTheLowestLimitOfAllAncestors() {
        let mounts = "30 24 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
        var files = ["/cg/a/b/memory.max": "max\n", "/cg/a/b/memory.high": "max\n"]
        #expect(limit(groups: "0::/a/b\n", mounts: mounts, files) == nil)
        files["/cg/a/memory.max"] = "5000\n"
        #expect(limit(groups: "0::/a/b\n", mounts: mounts, files) == 5000)
        files["/cg/a/b/memory.high"] = "4000\n"
        #expect(limit(groups: "0::/a/b\n", mounts: mounts, files) == 4000)
        #expect(limit(groups: "0::/\n", mounts: mounts, ["/cg/memory.max": "7\n"]) == 7)
    }

    @Test func version1InAContainerThatSeesOnlyItsOwnGroup() {
        let groups = "5:cpu,cpuacct:/other\n4:memory:/docker/abc\n0::/\n"
        let mounts = """
            37 36 0:33 /other /cg/cpu ro - cgroup cgroup rw,cpu,cpuacct
            40 36 0:36 /docker/abc /cg/memory ro - cgroup cgroup rw,memory
            """
        let file = "/cg/memory/memory.limit_in_bytes"
        #expect(limit(groups: groups, mounts: mounts, [file: "536870912\n"]) == 512 << 20)
        #expect(limit(groups: groups, mounts: mounts, [file: "9223372036854771712\n"]) == nil)
        #expect(CgroupMemory.limitBytes { _ in nil } == nil)
    }

    @Test func theBudgetIsAnEighthOfTheLimitWithinItsRange() {
        let limits: [Int] = [.max, 64 << 30, 2 << 30, 128 << 20]
        #expect(
            limits.map { ProcessLimits.requestMemoryBytes(of: $0) >> 20 } == [
                1024, 1024, 256, 64,
            ])
    }

    private func plan(_ descriptors: Int) -> DescriptorPlan {
        DescriptorPlan(
            descriptors: descriptors, listeners: .init(client: 1, peer: 1, metrics: 1, fhir: 1),
            eventLoops: 4, logSegments: 36)
    }

    @Test(arguments: [256, 257, 300, 1024, 4096, 20_000, 65_536])
    func connectionsAndTablesLeaveDescriptorsForTheLog(descriptors: Int) throws {
        let plan = plan(descriptors)
        let tables = try #require(plan.tableFiles)
        let connections =
            plan.clientConnections + plan.peerConnections + plan.metricsConnections
            + plan.fhirConnections
        #expect(plan.missingDescriptors == 0)
        #expect(connections + tables + 36 + 40 <= descriptors)
        #expect(tables >= 74 && (tables - 10) % 64 == 0)
    }

    @Test func aVeryLongLogLeavesConnectionsForClientsAndIsReported() {
        let plan = DescriptorPlan(
            descriptors: 1024, listeners: .init(client: 1, peer: 1, metrics: 1, fhir: 1),
            eventLoops: 4, logSegments: 1028)
        #expect(plan.clientConnections > 100)
        #expect(plan.missingDescriptors == 1028 - 512)
    }

    @Test func aHighLimitRestrictsNothingAndALowOneIsReported() {
        #expect(plan(1 << 20) == DescriptorPlan())
        #expect(plan(64).missingDescriptors > 0)
        #expect(plan(64).clientConnections > 0)
    }
}
