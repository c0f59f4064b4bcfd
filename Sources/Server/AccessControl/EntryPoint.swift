import AccessModel
import NIOCore
import SwiftProtobuf

/// What a method or route requires of its caller, and how it is audited.
package struct EntryPoint: Sendable {
    package enum Requirement: Hashable, Sendable {
        case anyone
        case user
        /// A user. `SecuredStore` checks each key that the method reads or writes.
        case keys
        /// The method may then use the store as it needs.
        case duty(Duty)
        /// The FHIR layer enforces the caller's scopes, and may use keyspace `fhir`.
        case fhir
    }

    enum Auditing {
        /// Denials only, apart from the keyspace's own settings.
        case none
        /// For requests that repair a cluster which cannot commit, or that come in large numbers.
        case queued
        /// The method runs only once a quorum has the entry.
        case durable
    }

    /// Larger requests are not decoded here.
    static let decodedBytesMax = 64 << 10

    package var name = ""
    package var requirement: Requirement
    var auditing = Auditing.none
    /// While the two-person rule is on.
    var needsApproval = false
    /// `describe` identifies all of the request by hashes, so a large one can be approved.
    var isFingerprinted = false
    /// Served with this member's copy of the policy when no quorum confirms it.
    var worksWithoutQuorum = false
    /// The request as text, without secrets or record contents.
    var describe: @Sendable (ByteBuffer) -> String = { _ in "" }
    /// Adjusts these settings to one request.
    var refine: (@Sendable (inout EntryPoint, ByteBuffer, Policy) -> Void)?

    package init(_ requirement: Requirement, name: String = "") {
        self.requirement = requirement
        self.name = name
    }

    /// An administrative method.
    ///
    /// - Parameter redact: clears the fields that must not be logged.
    init<Request: Message>(
        _ requirement: Requirement, _ type: Request.Type, _ auditing: Auditing = .durable,
        approved: Bool = false,
        redact: @escaping @Sendable (inout Request) -> Void = { _ in }
    ) {
        self.requirement = requirement
        self.auditing = auditing
        needsApproval = approved
        describe = { message in
            guard var request: Request = Self.decode(message) else {
                return "\(message.readableBytes) bytes"
            }
            redact(&request)
            var options = TextFormatEncodingOptions()
            options.printUnknownFields = false
            return request.textFormatString(options: options).split(separator: "\n")
                .map { $0.drop { $0 == " " } }.joined(separator: " ")
        }
    }

    var withoutQuorum: EntryPoint {
        var entry = self
        entry.worksWithoutQuorum = true
        return entry
    }

    /// `adjust` is not called for a request that cannot be decoded.
    func refined<Request: Message>(
        _ type: Request.Type,
        _ adjust: @escaping @Sendable (inout EntryPoint, Request, Policy) -> Void
    ) -> EntryPoint {
        var entry = self
        entry.refine = { entry, message, policy in
            if let request: Request = Self.decode(message) { adjust(&entry, request, policy) }
        }
        return entry
    }

    /// For a request whose fields matter when they are false or empty, which the text format omits.
    func described<Request: Message>(
        _ type: Request.Type, _ text: @escaping @Sendable (Request) -> String
    ) -> EntryPoint {
        var entry = self
        entry.describe = { [describe] message in
            (Self.decode(message) as Request?).map(text) ?? describe(message)
        }
        return entry
    }

    private static func decode<Request: Message>(_ message: ByteBuffer) -> Request? {
        message.readableBytes <= decodedBytesMax
            ? try? Request(serializedBytes: Array(buffer: message)) : nil
    }
}
