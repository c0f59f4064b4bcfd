import FHIRDatabase
import FHIRServer
import NHSAPI

extension FHIRServerSettings {
    /// With the rules that `spined` gives every base. The tests' patients are invented, and may be merged although they differ.
    init(port: Int = 0, baseURL: String? = nil) {
        self.init(rules: NHSRules(), port: port, baseURL: baseURL)
        database.isSandbox = true
    }
}
