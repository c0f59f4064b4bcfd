/// Where the services and the general records of patients' lives are stored. PDS is always in `/fhir`.
struct LifeLayout: Sendable, CustomStringConvertible {
    static let shared = LifeLayout(.shared, hasOwnBases: false)

    /// EPS is in the second base of this layout.
    let services: ServiceLayout
    /// The SCR, the NRL and the general records each have a further base, which is partitioned if that of EPS is.
    let hasOwnBases: Bool

    init(_ services: ServiceLayout, hasOwnBases: Bool) {
        (self.services, self.hasOwnBases) = (services, hasOwnBases)
    }

    var eps: String { services == .shared ? "fhir" : "fhir-records" }
    var scr: String { hasOwnBases ? "fhir-scr" : eps }
    var nrl: String { hasOwnBases ? "fhir-nrl" : eps }
    /// It holds the allergies, letters, relatives and copies of Patients.
    var general: String { hasOwnBases ? "fhir-care" : eps }
    var description: String { "\(services)\(hasOwnBases ? ", own bases" : "")" }

    func addBases(to bases: TestBases, beside fhir: FHIRClient) async throws {
        for (name, count) in [(scr, 2), (nrl, 2), (general, 4)] where hasOwnBases {
            try await bases.add(
                name, partitions: services == .partitioned ? count : nil, beside: fhir)
        }
    }
}
