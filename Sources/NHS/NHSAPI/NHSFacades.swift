import AccessModel
import FHIRDatabase
import FHIRServer

/// The NHS's published APIs, served over the FHIR layer's resources. Each is bound to a base.
package struct NHSFacades {
    package var pdsBase: String = FHIRBase.builtInName
    package var nrlBase: String = FHIRBase.builtInName
    package var epsBase: String = FHIRBase.builtInName
    package var scrBase: String = FHIRBase.builtInName
    package var odsBase: String = FHIRBase.builtInName
    package var eps: EPSSettings
    /// Whether the SCR refuses an upload whose patient does not match PDS.
    package var scrRefusesMismatch: Bool

    /// - Parameter isSandbox: the data is invented, so the clinical rules start as warnings.
    package init(isSandbox: Bool = false) {
        (eps, scrRefusesMismatch) = (EPSSettings(isSandbox: isSandbox), !isSandbox)
    }

    /// Create them once for a process: they hold the lock that orders its allocations of NHS numbers.
    package func all() -> [any FHIRFacade] {
        [
            DemographicsAPI(base: pdsBase), NumberBlocksAPI(base: pdsBase),
            EventsAPI(base: pdsBase),
            SummaryAPI(base: scrBase, refusesMismatch: scrRefusesMismatch),
            LocatorAPI(side: .producer, base: nrlBase), LocatorAPI(side: .consumer, base: nrlBase),
            PrescriptionsAPI(side: .prescribing, base: epsBase, settings: eps),
            PrescriptionsAPI(side: .dispensing, base: epsBase, settings: eps),
            PrescriptionsAPI(side: .combined, base: epsBase, settings: eps),
            TrackerAPI(base: epsBase, settings: eps), ExceptionsAPI(base: epsBase),
            DirectoryAPI(base: odsBase), DirectoryImportAPI(base: odsBase),
        ]
    }
}
