import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// The decisions about the services' records that only the services can make.
///
/// Every `DatabaseSettings` is made with them, and no requirement has a default, so a base cannot lack a rule. Holds and
/// replays ask in every base, because a restored copy of a service's base may have any name.
package protocol ServiceRules: AnyObject, Sendable {
    var organisations: any OrganisationSource { get }
    var terms: ServiceTerms { get }
    /// The work that another member may send.
    var work: [any PartitionWork.Type] { get }

    // MARK: For the record policy and the recovery holds

    /// A summary's key is this and the patient's NHS number. The patient's Consent has the same id.
    var summaryPrefix: String { get }

    /// Under any of the patient's numbers. A Consent that cannot be read counts as a refusal.
    func isOptedOut(_ number: String, in view: SearchView) throws -> Bool

    /// Whether new content has one of a resource's held protections, and may therefore be stored.
    func repeats(_ held: Set<RecoveryHold.Reason>, _ content: JSONObject, as name: ResourceKey)
        -> Bool

    // MARK: For replays of archived transactions

    /// Checks a transaction that an attacker could have put into the archive.
    ///
    /// - Returns: why it must be set aside; nil if the server's own APIs could have made it.
    func objection(toUntrusted transaction: ReplayedTransaction, in db: Database) async throws
        -> String?

    /// Whether a record under `ReplayedRecords.blockPrefix` is a readable block of NHS numbers.
    func isBlock(_ record: Record) -> Bool

    /// The writes after which the stored blocks cannot issue a number that an archived block has issued.
    func reserving(_ archived: [(block: Record, isTrusted: Bool)], in stored: [Record])
        -> [PutRequest]
}

extension Database {
    var serviceTerms: ServiceTerms { settings.rules.terms }
}
