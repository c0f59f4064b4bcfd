import Foundation
import Primitives
import Testing

@testable import NodeRuntime

@Suite struct DataDirectoryTests {
    private static let cluster = ClusterID(0xAB)
    private static let node = NodeID(0xCD)

    private static func open(
        _ path: String, cluster: ClusterID = cluster, node: NodeID = node
    ) throws(ConfigurationError) -> DataDirectory {
        try DataDirectory.open(path: path, cluster: cluster, node: node)
    }

    private static func refused(_ words: String, _ body: () throws(ConfigurationError) -> Void) {
        do throws(ConfigurationError) {
            try body()
            Issue.record("opened, although: \(words)")
        } catch {
            #expect(error.description.contains(words), "\(error) does not say \(words)")
        }
    }

    @Test func startsAreCountedAndRemembered() throws {
        try withTemporaryDirectory { path in
            for start in 1...3 as ClosedRange<UInt64> {
                let directory = try Self.open("\(path)/deep/data")
                #expect(directory.identity.incarnation == start)
                #expect(directory.identity.isInitialized == (start > 2))
                if start == 2 { try directory.markInitialized() }
            }
        }
    }

    @Test(arguments: [true, false])
    func checkpointsOfACompletedRestoreAreRemoved(wasStartedBefore: Bool) throws {
        try withTemporaryDirectory { path in
            func open() throws {
                _ = try DataDirectory.open(
                    path: path, cluster: Self.cluster, node: Self.node, isRestored: true)
            }
            try RestoredDirectory(path: path, restoreID: "offline:1").complete()
            if wasStartedBefore { try open() }
            for name in ["restoring-default", "restoring-fhir.new"] {
                try DataDirectory.replace(name, in: path, with: "6b6579\n")
            }
            try open()
            #expect(
                try DataLayout.names(in: path).filter { $0.hasPrefix("restor") } == ["restored"])
        }
    }

    @Test func eachStartDrawsANumberAndNamesThoseBefore() throws {
        try withTemporaryDirectory { path in
            var drawn: [UInt64] = []
            for _ in 0..<20 {
                let starts = try Self.open(path).starts
                #expect(Array(starts.dropFirst()) == Array(drawn.prefix(16)))
                drawn.insert(starts[0], at: 0)
            }
            #expect(Set(drawn).count == drawn.count && !drawn.contains(0))
        }
    }

    /// A copy of the directory makes a start of the same incarnation, and names another number for it.
    @Test func aStartOfACopyHasAnotherNumber() throws {
        try withTemporaryDirectory { path in
            _ = try Self.open("\(path)/data")
            try FileManager.default.copyItem(atPath: "\(path)/data", toPath: "\(path)/copy")
            let (one, other) = (try Self.open("\(path)/data"), try Self.open("\(path)/copy"))
            #expect(one.identity.incarnation == other.identity.incarnation)
            #expect(one.starts[0] != other.starts[0] && one.starts[1] == other.starts[1])
        }
    }

    /// Versions before this one left no such file, and count starts without it.
    @Test func startsThatWereNotWrittenDownAreUnknown() throws {
        try withTemporaryDirectory { path in
            for _ in 0..<3 { _ = try Self.open(path) }
            let file = "\(path)/starts"
            try FileManager.default.removeItem(atPath: file)
            let fourth = try Self.open(path).starts
            #expect(fourth.count == 1)
            let kept = try Data(contentsOf: URL(fileURLWithPath: file))
            _ = try Self.open(path)
            try kept.write(to: URL(fileURLWithPath: file))
            #expect(Array(try Self.open(path).starts.dropFirst()) == [0, fourth[0]])
        }
    }

    /// The number of a start is durable before the start counts.
    @Test func aStartThatACrashInterruptedDrawsAnew() throws {
        try withTemporaryDirectory { path in
            let first = try Self.open(path).starts
            let identity = URL(fileURLWithPath: "\(path)/identity")
            let counted = try Data(contentsOf: identity)
            let interrupted = try Self.open(path).starts
            try counted.write(to: identity)
            let second = try Self.open(path)
            #expect(second.identity.incarnation == 2 && second.starts[0] != interrupted[0])
            #expect(Array(second.starts.dropFirst()) == first)
        }
    }

    @Test func aDamagedFileOfStartsIsRefused() throws {
        try withTemporaryDirectory { path in
            _ = try Self.open(path)
            let file = URL(fileURLWithPath: "\(path)/starts")
            let whole = try Data(contentsOf: file)
            for position in whole.indices {
                var damaged = whole
                damaged[position] ^= 1
                try damaged.write(to: file)
                Self.refused("the file starts is damaged") { () throws(ConfigurationError) in
                    _ = try Self.open(path)
                }
            }
        }
    }

    @Test func anotherClusterOrMemberIsRefused() throws {
        try withTemporaryDirectory { path in
            _ = try Self.open(path)
            Self.refused("belongs to cluster ab") { () throws(ConfigurationError) in
                _ = try Self.open(path, cluster: ClusterID(1))
            }
            Self.refused("belongs to member cd") { () throws(ConfigurationError) in
                _ = try Self.open(path, node: NodeID(1))
            }
            #expect(try Self.open(path).identity.incarnation == 2)
        }
    }

    @Test func twoNodesDoNotShareIt() throws {
        try withTemporaryDirectory { path in
            let first = try Self.open(path)
            Self.refused("in use by another spined") { () throws(ConfigurationError) in
                _ = try Self.open(path)
            }
            withExtendedLifetime(first) {}
        }
    }

    @Test func everyFlippedByteOfTheIdentityIsNoticed() throws {
        try withTemporaryDirectory { path in
            _ = try Self.open(path)
            let file = URL(fileURLWithPath: "\(path)/identity")
            let whole = try Data(contentsOf: file)
            for position in whole.indices {
                var damaged = whole
                damaged[position] ^= 1
                try damaged.write(to: file)
                do throws(ConfigurationError) {
                    let directory = try Self.open(path)
                    Issue.record("byte \(position) flipped, opened as \(directory.identity)")
                } catch {}
            }
            for count in whole.indices.dropLast() {
                try whole.prefix(count).write(to: file)
                #expect(throws: ConfigurationError.self, "\(count) bytes") {
                    try Self.open(path)
                }
            }
        }
    }

    @Test func anotherVersionSaysWhatToDo() throws {
        try withTemporaryDirectory { path in
            try "version 99\n".write(toFile: "\(path)/identity", atomically: true, encoding: .utf8)
            Self.refused("start the version of spined that wrote it") {
                () throws(ConfigurationError) in _ = try Self.open(path)
            }
        }
    }

    @Test func aDirectoryOfSomethingElseIsLeftAlone() throws {
        try withTemporaryDirectory { path in
            try "x".write(toFile: "\(path)/photo.jpg", atomically: true, encoding: .utf8)
            Self.refused("use an empty directory") { () throws(ConfigurationError) in
                _ = try Self.open(path)
            }
            Self.refused("is not a directory") { () throws(ConfigurationError) in
                _ = try Self.open("\(path)/photo.jpg")
            }
            #expect(!FileManager.default.fileExists(atPath: "\(path)/identity"))
        }
    }
}

func withTemporaryDirectory<Result>(
    _ body: (String) throws -> Result
) throws -> Result {
    let path = temporaryPath()
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(atPath: path) }
    return try body(path)
}

func temporaryPath() -> String {
    FileManager.default.temporaryDirectory.appendingPathComponent("spine-\(UUID().uuidString)").path
}
