import FHIRDatabase
import FHIRServer
import NHSAPI

extension FHIRServerSettings {
    /// With the rules that `spined` gives every base.
    init(port: Int = 0, baseURL: String? = nil) {
        self.init(rules: NHSRules(), port: port, baseURL: baseURL)
    }
}
