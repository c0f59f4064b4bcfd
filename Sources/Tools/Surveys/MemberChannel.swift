import Diagnosis
import SwiftProtobuf

/// The way to one member: its client port for `spinectl`, and its peer port for the console.
package protocol MemberChannel: Sendable {
    func ask<Response: Message>(
        _ path: String, _ request: some Message, until deadline: ContinuousClock.Instant
    ) async -> Fact<Response>

    /// Fetches a status page, such as `/metrics`.
    func get(_ path: String, until deadline: ContinuousClock.Instant) async -> Fact<
        (status: Int, body: String)
    >
}
