import Cryptography
import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore
import Primitives
import RecordModel
import Synchronization

/// The verdict on a stored order's signature. It is never stored, because trust can change between two releases.
struct SignatureCheck: Sendable {
    /// The entries for `failedPrescriptions`; nil if the order may be released.
    var failure: [JSONValue]?
    var warnings: [String] = []

    /// Adds the warnings to a released order.
    func marking(_ order: JSONValue) -> JSONValue {
        guard !warnings.isEmpty else { return order }
        let meta: JSONValue = order["meta"] ?? [:]
        let tag: JSONValue = [
            "system": "urn:spine:signature", "code": "unconfirmed",
            "display": .string(warnings.joined(separator: ". ")),
        ]
        return order.with("meta", meta.with("tag", items: meta.items("tag") + [tag]))
    }
}

/// Whether stored orders verify, for the reviews of one moment.
final class KnownSignatures: Sendable {
    private let known = Mutex<[Bytes: (version: Revision, isValid: Bool)]>([:])

    func isValid(_ order: SealedResource, _ verify: () -> Bool) -> Bool {
        if let found = known.withLock({ $0[order.key] }), found.version == order.version {
            return found.isValid
        }
        let isValid: Bool = verify()
        known.withLock { $0[order.key] = (order.version, isValid) }
        return isValid
    }
}

extension StoredMessage {
    /// - Parameter now: in milliseconds.
    func signatureVerdict(
        for prescription: Prescription, _ settings: EPSSettings, at now: Int64,
        isCounted: Bool = true
    ) throws(ServiceError) -> Result<[String], SignatureFault> {
        try settings.verdict(
            on: unverified, received: prescription.steps[0].time, now, isCounted: isCounted)
    }
}

extension ResourceStore {
    /// - Throws: a 503 if this member cannot check revocation. That says nothing about the prescription.
    func checkSignature(
        of order: StoredMessage, _ prescription: Prescription, _ patient: ResolvedPatient,
        _ settings: EPSSettings
    ) throws(ServiceError) -> SignatureCheck {
        switch try order.signatureVerdict(for: prescription, settings, at: milliseconds) {
        case .success(let warnings):
            warnings.forEach(warn)
            return SignatureCheck(warnings: warnings)
        case .failure(let fault):
            let text =
                "The signature of \(prescription.id.text) is invalid: \(fault.reason). Do not dispense it. Ask the prescriber for a new prescription"
            func dated(_ order: ScreenedResource) -> JSONValue {
                order.json.with(
                    "meta", ["lastUpdated": order.rendered["meta"]?["lastUpdated"] ?? .null])
            }
            // Derived from the order's UUID, so that a retry gets the same bytes.
            let id = "00000000\(order.resource.id.dropFirst(8))"
            let outcome = disclose(order.resource, about: patient) {
                PrescriptionResponses.invalidSignature(of: dated($0), id: id, text)
            }
            let disclosed = disclose(
                order.resource, about: patient, as: PrescriptionResponses.orderProfile,
                render: dated)
            return SignatureCheck(failure: [outcome, disclosed], warnings: [text])
        }
    }
}

/// Times are in milliseconds.
extension EPSSettings {
    private static let noAuthorities = ServiceError(
        .failureToProcess,
        "EPS cannot verify a signature, so it accepts and releases no order. An operator must name the prescribers' authorities: spinectl settings set eps-authorities FILE"
    )

    /// The response of `$prepare`. Nothing is stored, so any member can take the order.
    func prepare(_ order: JSONValue, at time: Int64) throws(ServiceError) -> FacadeResponse {
        guard authorities != nil || isSandbox else {
            signatures.invalid.add(1, ordering: .relaxed)
            throw Self.noAuthorities
        }
        let algorithm: XMLSignature.Algorithm = preparesSHA1 ? .rs1 : .rs256
        let seconds = Int(time / 1_000)
        do {
            let digest = try SignedOrder(order).digest(algorithm, signedAt: seconds)
            return FacadeResponse(
                200, PrescriptionResponses.prepared(digest: digest, algorithm, at: seconds))
        } catch { throw ServiceError(.invalidValue, "The order cannot be signed: \(error.reason)") }
    }

    /// Tells the prescriber what a release would find.
    ///
    /// - Parameter isStored: the retry of a stored order must not say that it was refused.
    func signatureWarnings(forOrder order: JSONValue, receivedAt time: Int64, isStored: Bool)
        throws(ServiceError) -> [String]
    {
        if isStored, authorities == nil, !isSandbox { return [Self.noAuthorities.diagnostics] }
        switch try verdict(on: UnverifiedOrder(order), received: time, time) {
        case .success(let warnings): return warnings
        case .failure(let fault):
            let text = "The signature is invalid: \(fault.reason)"
            if !isStored, !isSandbox || refused.contains(SignatureRule.signature.rawValue) {
                throw ServiceError(.invalidValue, text)
            }
            return [
                "\(text). No pharmacy can release this prescription. Cancel it and send a new one"
            ]
        }
    }

    func verdict(on order: UnverifiedOrder, received: Int64, _ now: Int64, isCounted: Bool = true)
        throws(ServiceError) -> Result<[String], SignatureFault>
    {
        let count = isCounted ? 1 : 0
        guard let authorities else {
            guard isSandbox else {
                signatures.invalid.add(count, ordering: .relaxed)
                throw Self.noAuthorities
            }
            signatures.unverified.add(count, ordering: .relaxed)
            return .success([])
        }
        let verifier = SignatureVerifier(
            authorities: authorities, revocations: try revocations(),
            requiresOwnCertificate: refused.contains(SignatureRule.signer.rawValue))
        do {
            return .success(
                try verifier.verify(
                    order, received: Int(received / 1_000), now: Int(now / 1_000)))
        } catch {
            guard received < signaturesFrom, !error.isRevocation else {
                signatures.invalid.add(count, ordering: .relaxed)
                return .failure(error)
            }
            signatures.unverified.add(count, ordering: .relaxed)
            return .success([
                "The order arrived before signatures were enforced, and its signature is not verified: \(error.reason)"
            ])
        }
    }

    /// Why the release of a prescription would be refused, or its holder could not download it again; nil if not.
    ///
    /// - Parameter known: nil if the order's signature has just been verified.
    func obstacle(
        to prescription: Prescription, _ order: StoredMessage, _ patient: ResolvedPatient,
        at now: Int64, _ store: ResourceStore, _ known: KnownSignatures?
    ) -> PrescriptionException.Cause? {
        if let known {
            var settings: EPSSettings = self
            // The lists must go on while this member lacks the revocations.
            if (try? revocations()) == nil { settings.signatures = SignatureState() }
            let isValid: Bool = known.isValid(order.resource) {
                guard
                    case .success? = try? order.signatureVerdict(
                        for: prescription, settings, at: now, isCounted: false)
                else { return false }
                return true
            }
            guard isValid else { return .signature }
        }
        guard prescription.currentIssue(at: now).status.isWaiting else { return nil }
        if store.mismatch(in: order, of: prescription, patient, self) != nil {
            return .patientMismatch
        }
        return order.breaksLimit(among: refused, prescription, at: now, law: store.law)
            ? .legalLimit : nil
    }

    private func revocations() throws(ServiceError) -> RevocationCheck? {
        switch signatures.revocations.withLock({ $0 }) {
        case .off: return nil
        case .known(let check): return check
        case .awaited:
            throw ServiceError(
                .serviceUnavailable, "This member has not read the stored revocations yet")
        case .unreadable:
            throw ServiceError(
                .serviceUnavailable,
                "This member cannot read the revocation lists that the setting eps-revocation-lists names"
            )
        }
    }
}
