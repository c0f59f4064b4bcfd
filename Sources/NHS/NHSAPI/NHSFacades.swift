import AccessModel
import FHIRServer

/// The NHS's published APIs, served over the FHIR layer's resources.
package enum NHSFacades {
    /// Create them once for a process: they hold the lock that orders its allocations of NHS numbers.
    package static func all() -> [any FHIRFacade] {
        [
            DemographicsAPI(), NumberBlocksAPI(), LocatorAPI(side: .producer),
            LocatorAPI(side: .consumer),
        ]
    }
}
