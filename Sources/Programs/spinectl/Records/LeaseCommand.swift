import ArgumentParser
import Foundation
import SpineClient

/// RPCs: `etcdserverpb.Lease`. See docs/client/leases.md.
struct LeaseCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "lease", abstract: "Manage leases, which delete their keys on expiry.",
        discussion: """
            A lease belongs to one keyspace, and a sharded keyspace has none. Lease IDs are \
            hexadecimal, as in etcdctl. Attach a key with `put --lease`.
            """,
        examples: ["spinectl lease grant 60"],
        subcommands: [Grant.self, Revoke.self, TimeToLive.self, List.self, KeepAlive.self])

    private struct Answer: Encodable {
        var id: String
        var ttl: Int64?
        var grantedTtl: Int64?
        var keys: [Data]?
    }

    struct Grant: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "grant",
            abstract: "Create a lease and print its ID.", examples: ["spinectl lease grant 60"])

        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions
        @Argument(help: "The time to live in seconds. The server raises one below its minimum.")
        var ttl: Int64

        func validate() throws {
            guard ttl > 0 else { throw ValidationError("TTL must be at least 1 second") }
        }

        func run() async throws {
            try await connection.run { client in
                let lease = try await client.grantLease(seconds: ttl, endsWithService: false)
                let id = LeaseArgument(lease.id)
                try output.print(
                    line: "lease \(id) granted with TTL(\(lease.seconds)s)",
                    json: Answer(id: "\(id)", ttl: lease.seconds))
            }
        }
    }

    struct Revoke: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "revoke",
            abstract: "End a lease and delete its keys.",
            examples: ["spinectl lease revoke 694d77aa9e38260f"])

        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions
        @Argument(help: LeaseArgument.help)
        var id: LeaseArgument

        func run() async throws {
            try await connection.run { client in
                // `revokeLease` succeeds for an unknown lease, which would hide a mistyped ID.
                guard try await client.leaseStatus(id.value, withKeys: false) != nil else {
                    throw id.notFound(in: connection.keyspace)
                }
                try await client.revokeLease(id.value)
                try output.print(line: "lease \(id) revoked", json: ["revoked": "\(id)"])
            }
        }
    }

    struct TimeToLive: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "timetolive", abstract: "Show a lease's remaining time and its keys.",
            discussion: "The exit code is 1 if the lease has expired or does not exist.",
            examples: ["spinectl lease timetolive 694d77aa9e38260f --keys"], aliases: ["ttl"])

        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions
        @Flag(help: "Also list the attached keys, one on each line.")
        var keys = false
        @Argument(help: LeaseArgument.help)
        var id: LeaseArgument

        func run() async throws {
            try await connection.run { client in
                guard let status = try await client.leaseStatus(id.value, withKeys: keys) else {
                    throw id.notFound(in: connection.keyspace)
                }
                let (granted, remaining) = (status.grantedSeconds, status.remainingSeconds)
                try output.print(
                    columns: [],
                    rows: [["lease \(id) granted with TTL(\(granted)s), remaining(\(remaining)s)"]]
                        + status.keys.map { [display($0)] },
                    json: Answer(
                        id: "\(id)", ttl: remaining, grantedTtl: granted,
                        keys: keys ? status.keys.map { Data($0) } : nil),
                    inSnakeCase: true)
            }
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract: "List the IDs of the keyspace's leases.", examples: ["spinectl lease list"])

        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions

        func run() async throws {
            try await connection.run { client in
                let ids = try await client.leaseIDs().map { "\(LeaseArgument($0))" }.sorted()
                try output.print(
                    columns: ["ID"], rows: ids.map { [$0] }, json: ids.map { Answer(id: $0) })
            }
        }
    }

    struct KeepAlive: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "keep-alive",
            abstract: "Renew a lease until interrupted.",
            discussion: """
                It renews the lease every third of its TTL, and prints a line each time. SIGINT, \
                SIGTERM or a closed pipe ends it with 0, and leaves the lease to expire. The exit \
                code is 1 if the lease ends, or cannot be renewed within its TTL.
                """,
            examples: ["spinectl lease keep-alive 694d77aa9e38260f"])

        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions
        @Flag(help: "Renew the lease once and exit.")
        var once = false
        @Argument(help: LeaseArgument.help)
        var id: LeaseArgument

        func run() async throws {
            try await connection.run { client in
                try await StreamingOutput.run(output) { try await renew(client, to: $0) }
            }
            if !once, StandardStreams.isOutputClosed {
                complain("standard output was closed, so lease \(id) is no longer renewed")
            }
        }

        private func renew(_ client: SpineClient, to stream: StreamingOutput) async throws {
            var expiry = ContinuousClock.now
            while true {
                let sent = ContinuousClock.now
                do {
                    guard let ttl = try await client.renewLease(id.value) else {
                        throw id.notFound(in: connection.keyspace)
                    }
                    expiry = sent + .seconds(ttl)
                    try await stream.print(
                        row: ["lease \(id) renewed with TTL(\(ttl)s)"],
                        json: Answer(id: "\(id)", ttl: ttl))
                    if once { return }
                    try await Task.sleep(until: sent + .seconds(ttl) / 3)
                } catch let error as SpineError where error.code == .unavailable {
                    guard ContinuousClock.now < expiry, !Task.isCancelled else { throw error }
                    complain("failed to renew lease \(id), retrying: \(error)")
                    try await Task.sleep(for: .milliseconds(500))
                }
            }
        }
    }
}

/// A lease ID, written as 16 hexadecimal digits. A negative ID, which a client may choose, is in two's complement.
struct LeaseArgument: ExpressibleByArgument, CustomStringConvertible {
    static var help: ArgumentHelp { "The lease's hexadecimal ID." }

    let value: Int64

    init(_ value: Int64) { self.value = value }

    init?(argument: String) {
        guard let bits = UInt64(argument, radix: 16), bits != 0 else { return nil }
        value = Int64(bitPattern: bits)
    }

    var description: String {
        let digits = hexadecimal(UInt64(bitPattern: value))
        return String(repeating: "0", count: 16 - digits.count) + digits
    }

    fileprivate func notFound(in keyspace: String) -> SpineError {
        SpineError(
            code: .refused,
            message: "lease \(self) not found in keyspace \(keyspace): it has expired, was "
                + "revoked or never existed; see `spinectl lease list`")
    }
}
