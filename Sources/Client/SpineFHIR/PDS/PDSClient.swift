import Foundation
import NIOHTTP1

extension FHIRClient {
    /// The Personal Demographics Service at the same endpoints.
    public var pds: PDSClient { PDSClient(client: self) }
}

/// Calls of the Personal Demographics Service. ``FHIRError/serviceCode`` has its error codes.
public struct PDSClient: Sendable {
    private static let patients = "personal-demographics/FHIR/R4/Patient"

    let client: FHIRClient

    /// Reads a patient. For a superseded number it returns the successor, whose `id` differs.
    ///
    /// - Throws: `notFound`, also for an invalidated record.
    public func read<Patient: Decodable>(nhsNumber: String, as: Patient.Type = FHIRJSON.self)
        async throws(FHIRError) -> FHIRVersioned<Patient>
    {
        try FHIRVersioned(await client.send(.facade(.GET, Self.target(nhsNumber))))
    }

    /// Traces a patient.
    ///
    /// - Returns: the matches, best first.
    /// - Throws: `refused` with the service code `TOO_MANY_MATCHES`, if the search must be narrowed.
    public func search<Patient: Decodable>(_ query: PDSQuery, as: Patient.Type = FHIRJSON.self)
        async throws(FHIRError) -> [PDSMatch<Patient>]
    {
        let response = try await client.send(.facade(.GET, "\(Self.patients)?\(query.encoded)"))
        // PDS reports too many matches with status 200.
        guard response.body["resourceType"] == "Bundle" else {
            var refusal = FHIRError(status: response.status, response: response.body)
            refusal.message = refusal.issues.first?.description ?? "the response is not a Bundle"
            throw refusal
        }
        return try response.body["entry"].elements.map { entry throws(FHIRError) in
            guard let number = entry["resource"]["id"].string,
                let score = entry["search"]["score"].decimal.flatMap({ Double($0.description) })
            else { throw .missing("NHS number and score") }
            return PDSMatch(
                nhsNumber: number, score: score, patient: try entry["resource"].decode())
        }
    }

    /// Changes a patient who is still at `version`, exactly once.
    ///
    /// - Parameter requestID: after `outcomeUnknown`, repeat the call with the same one to get the first response.
    /// - Returns: the new version.
    /// - Throws: `conflict` if another update came first.
    @discardableResult
    public func update(
        nhsNumber: String, _ operations: [FHIRPatchOperation], ifVersion version: String,
        requestID: UUID = UUID()
    ) async throws(FHIRError) -> FHIRVersioned<FHIRJSON> {
        var request = Request.facade(
            .PATCH, try Self.target(nhsNumber), requestID: requestID,
            body: ["patches": FHIRJSON(operations.map(\.json))])
        request.contentType = FHIRPatchOperation.mediaType
        request.headers.add(name: "If-Match", value: try URLText.entityTag(version))
        return try FHIRVersioned(await client.send(request))
    }

    private static func target(_ nhsNumber: String) throws(FHIRError) -> String {
        "\(patients)/\(try URLText.id(nhsNumber, "an NHS number"))"
    }
}

/// A patient that a trace found.
public struct PDSMatch<Patient> {
    /// The patient's NHS number.
    public var nhsNumber: String
    /// 1 for an exact match, and less for a similar one.
    public var score: Double
    /// The details that a search shows, which are fewer than those of a read.
    public var patient: Patient
}

extension PDSMatch: Sendable where Patient: Sendable {}

/// The details to trace a patient by. Dates are `YYYY-MM-DD`. In a name or postcode, `*` is PDS's wildcard.
public struct PDSQuery: Sendable {
    /// The family name.
    public var family: String?
    /// The given names, in order.
    public var given: [String]
    /// The date of birth, or the first of a range.
    public var birthDate: String
    /// The last date of birth of a range.
    public var latestBirthDate: String?
    /// The date of death.
    public var deathDate: String?
    /// `male`, `female`, `other` or `unknown`.
    public var gender: String?
    /// The postcode.
    public var postcode: String?
    /// The ODS code of the GP practice.
    public var practice: String?
    /// An email address.
    public var email: String?
    /// A telephone number.
    public var phone: String?
    /// Also finds similar and former names.
    public var isFuzzy: Bool
    /// Returns only matches with the score 1.
    public var isExact = false
    /// Also matches former details.
    public var includesHistory = false
    /// More matches than this, at most 50, are an error.
    public var resultsMax: Int?

    /// The usual details. Set the other properties afterwards.
    public init(family: String?, given: [String] = [], birthDate: String, isFuzzy: Bool = false) {
        (self.family, self.given, self.birthDate, self.isFuzzy) = (
            family, given, birthDate, isFuzzy
        )
    }

    var encoded: String {
        var items: [(String, String?)] = [("family", family)] + given.map { ("given", $0) }
        items += [
            ("birthdate", (latestBirthDate == nil ? "eq" : "ge") + birthDate),
            ("birthdate", latestBirthDate.map { "le" + $0 }),
            ("death-date", deathDate.map { "eq" + $0 }), ("gender", gender),
            ("address-postalcode", postcode), ("general-practitioner", practice), ("email", email),
            ("phone", phone), ("_max-results", resultsMax.map { String($0) }),
        ]
        let flags = [
            ("_fuzzy-match", isFuzzy), ("_exact-match", isExact), ("_history", includesHistory),
        ]
        items += flags.map { ($0, $1 ? "true" : nil) }
        return URLText.query(items.compactMap { name, value in value.map { (name, $0) } })
    }
}
