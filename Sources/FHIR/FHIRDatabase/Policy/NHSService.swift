import FHIRSearch
import FHIRValidation
import JSON
import NHSRecords
import Primitives

/// A national service whose records change only through its own API.
package enum NHSService: String, Sendable, CaseIterable {
    case pds = "PDS"
    case eps = "EPS"
    case scr = "the SCR"
    case nrl = "the NRL"
    /// Its records are not resources, and concern no patient.
    case ods = "ODS"

    /// The keys of its records start with one of these.
    var prefixes: [String] {
        switch self {
        case .pds: ["Patient/"]
        case .eps: ["Task/eps-", "Bundle/"]
        case .scr: [Self.summaryPrefix, "Consent/scr-", "AuditEvent/scr-"]
        case .nrl: ["DocumentReference/"]
        case .ods: []
        }
    }

    static let summaryPrefix = "DocumentReference/scr-"

    /// For a resource in the service's base.
    func owns(_ filing: Filing, in view: SearchView) throws -> Bool {
        let name = "\(filing.type)/\(filing.id)"
        guard prefixes.contains(where: name.hasPrefix) else { return false }
        switch self {
        case .pds: return NHSNumber.isValid(filing.id)
        case .nrl: return Pointer(stored: .object(filing.tree)) != nil
        case .eps where filing.type == "Bundle":
            // Only its Task marks a message. Other referrers must not be able to crowd that out.
            let referrers = try Self.referrers(of: name, in: view)
            return referrers.count == Self.referrersMax
                || referrers.contains { $0.name.hasPrefix("Task/eps-") }
        case .eps, .scr, .ods: return true
        }
    }

    static func referrers(of name: String, in view: SearchView) throws -> [Hit] {
        try view.referrers(of: Bytes(name.utf8), limit: referrersMax)
    }

    private static let referrersMax = 1_000
}
