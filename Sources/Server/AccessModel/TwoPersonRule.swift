import Primitives

/// The approvers' public keys, and the approvals that have been submitted and have not expired.
package struct TwoPersonRule: Hashable, Sendable {
    package static let approvalsMax = 256

    /// A used approval stays until it expires, so that it cannot be submitted again.
    package struct Stored: Hashable, Sendable {
        package var approval: Approval
        package var isUsed: Bool
    }

    package var isEnabled = false
    /// Ed25519 public keys as text, by the approver's name.
    package var approvers: [String: String] = [:]
    package var approvals: [Stored] = []

    package init() {}

    func check() throws(PolicyRefusal) {
        guard isEnabled, approvers.isEmpty else { return }
        throw .invalid("the two-person rule needs at least one approver")
    }

    mutating func setApprover(_ name: String, key: String?) throws(PolicyRefusal) {
        if let key, let other = approvers.first(where: { $0.value == key && $0.key != name }) {
            throw .invalid("that key is already enrolled for approver \(other.key)")
        }
        guard key != nil || approvers[name] != nil else {
            throw .invalid("no approver has that name")
        }
        approvers[name] = key
        try check()
    }

    package func approver(with key: String) -> String? { approvers.first { $0.value == key }?.key }

    /// - Parameter approval: with a signature that the caller has verified.
    package mutating func submit(_ approval: Approval, at now: UTCTime) throws(PolicyRefusal) {
        approvals.removeAll { $0.approval.expiry <= now }
        guard approver(with: approval.signer) != nil else {
            throw .invalid("the approval's key is not enrolled")
        }
        guard now < approval.expiry else {
            throw .invalid("the approval expired at \(approval.expiry)")
        }
        // The extra minutes allow for the approver's clock.
        guard approval.expiry <= now.adding(seconds: Approval.validSecondsMax + 300) else {
            throw .invalid("an approval may be valid for at most 24 hours")
        }
        if let known = approvals.first(where: { $0.approval.nonce == approval.nonce }) {
            guard known.isUsed || known.approval != approval else { return }
            throw .invalid("the approval has already been used")
        }
        guard approvals.count < Self.approvalsMax else {
            throw .invalid("\(Self.approvalsMax) approvals are stored: wait until one expires")
        }
        approvals.append(Stored(approval: approval, isUsed: false))
    }

    /// Marks one approval of the request as used. Nobody approves their own request.
    ///
    /// - Returns: the approver; nil if there is no such approval.
    package mutating func use(requestDigest: Bytes, by actor: String, at now: UTCTime) -> String? {
        for (index, stored) in approvals.enumerated()
        where !stored.isUsed && stored.approval.requestDigest == requestDigest
            && now < stored.approval.expiry
        {
            guard let name = approver(with: stored.approval.signer), name != actor else { continue }
            approvals[index].isUsed = true
            return name
        }
        return nil
    }
}
