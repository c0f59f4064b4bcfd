import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import NHSAPI
import NHSRecords
import Primitives
import RecordModel
import RecordStore

extension FHIRServerSettings {
    /// With the rules that `spined` gives every base. The tests' patients are invented, and may be merged although they differ.
    init(port: Int = 0, baseURL: String? = nil) {
        self.init(rules: NHSRules(), port: port, baseURL: baseURL)
        database.isSandbox = true
    }
}

extension Database {
    /// Shows everything, as a server without a gatekeeper does.
    init(records: any RecordService, settings: DatabaseSettings) {
        self.init(records: records, settings: settings, for: .server(.noGatekeeper))
    }
}

extension SearchView {
    /// Shows everything as it is stored.
    convenience init(
        _ reader: RecordReader, at revision: Revision? = nil, limits: SearchLimits = SearchLimits(),
        earlier: StateMemo? = nil
    ) throws {
        try self.init(
            reader, policy: .server(.noGatekeeper), at: revision, limits: limits, terms: .nhs,
            earlier: earlier)
    }
}
