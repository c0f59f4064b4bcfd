import SpineClient

/// Keeps prescriptions in the client's keyspace. It has no state of its own, so any number of
/// instances can share a cluster.
public struct PrescriptionService: Sendable {
    public struct Receipt: Equatable, Sendable {
        /// The current state, also for a repeat.
        public let prescription: Prescription
        /// The message had been applied before, so nothing was written now.
        public let isRepeat: Bool
    }

    private enum Term {
        static let patient = "prescription-patient"
        static let nominated = "prescription-nominated"
        static let holder = "prescription-holder"
        static let status = "prescription-status"
    }

    private let client: SpineClient
    private let session: SpineSession

    public init(client: SpineClient) async throws {
        self.client = client
        session = try await client.openSession()
    }

    /// Closes the session, but not the client.
    public func close() async { await session.close() }

    /// Applies a message at most once.
    ///
    /// The message is stored in the same transaction as its effect. Of two competing releases only
    /// one commits; the other runs again, reads the holder and is refused.
    ///
    /// - Throws: ``Refusal``, or `SpineError` if the cluster failed. After a `SpineError` the message
    ///   may have been applied: send it again to find out.
    public func handle(_ message: Message) async throws -> Receipt {
        let (key, messageKey) = (Self.key(message.prescriptionID), Self.key(message))
        return try await session.transact { scope in
            let current = try await scope.get(key, as: Prescription.self)
            if let current, let earlier = try await scope.get(messageKey, as: JSON.self) {
                guard earlier == message.body else { throw Refusal.reusedMessageID }
                // A successful release must always mean that the sender holds the prescription.
                if message.kind == .release, current.holder != message.sender {
                    throw Refusal.returnedSinceRelease
                }
                return Receipt(prescription: current, isRepeat: true)
            }
            let next = try Prescription.applying(message, to: current)
            try scope.put(key, json: next, contentType: "application/json", terms: Self.terms(next))
            try scope.put(messageKey, json: message.body, contentType: "application/fhir+json")
            return Receipt(prescription: next, isRepeat: false)
        }
    }

    public func prescription(_ id: String) async throws -> Prescription? {
        try await client.get(Self.key(id.uppercased()), as: Prescription.self)
    }

    /// The prescriptions that match all given filters, ordered by ID.
    public func find(
        patient: String? = nil, holder: String? = nil, nominated: String? = nil,
        status: Prescription.Status? = nil
    ) async throws -> [Prescription] {
        // Only the first clause uses the index, so the most selective filter comes first.
        let filters = [
            (Term.patient, patient), (Term.holder, holder?.uppercased()),
            (Term.nominated, nominated?.uppercased()), (Term.status, status?.rawValue),
        ]
        let clauses = filters.compactMap { name, value in
            value.map { [SpineTermMatch.exact(name, $0)] }
        }
        let query = clauses.isEmpty ? SpineQuery(.prefix(Term.status, "")) : SpineQuery(clauses)
        let found = try await client.entries(matching: query, as: Prescription.self)
        return found.map(\.value).sorted { $0.id < $1.id }
    }

    private static func key(_ id: String) -> String { "prescription/\(id)" }

    private static func key(_ message: Message) -> String {
        "prescription-message/\(message.prescriptionID)/\(message.sender)/"
            + "\(message.kind.rawValue)/\(message.id)"
    }

    private static func terms(_ prescription: Prescription) -> [SpineTerm] {
        let values = [
            (Term.patient, prescription.patient), (Term.holder, prescription.holder),
            (Term.nominated, prescription.nominated), (Term.status, prescription.status.rawValue),
        ]
        return values.compactMap { name, value in value.map { SpineTerm(name, $0) } }
    }
}
