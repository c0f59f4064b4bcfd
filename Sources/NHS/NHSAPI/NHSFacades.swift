import AccessModel
import FHIRServer

/// The NHS's published APIs, served over the FHIR layer's resources.
package enum NHSFacades {
    /// Create them once for a process: they hold the lock that orders its allocations of NHS numbers.
    package static func all(
        pdsBase: String = FHIRBase.builtInName, nrlBase: String = FHIRBase.builtInName
    ) -> [any FHIRFacade] {
        [
            DemographicsAPI(base: pdsBase), NumberBlocksAPI(base: pdsBase),
            LocatorAPI(side: .producer, base: nrlBase), LocatorAPI(side: .consumer, base: nrlBase),
        ]
    }
}
